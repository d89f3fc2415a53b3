package split

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

func TestEmptyPrefixFails(t *testing.T) {
	bucket := bucketSource(t, "a.txt", "a")
	for name, c := range map[string]struct {
		in      sheaf.Input
		split   *sheaf.Split
		isError bool
	}{
		"a mistyped prefix":        {in: sheaf.Input{Source: "s3://data/im/"}, isError: true},
		"a prefix with objects":    {in: sheaf.Input{Source: "s3://data/in/"}},
		"one object":               {in: sheaf.Input{Source: "s3://data/in/a.txt"}},
		"allow_empty in the input": {in: sheaf.Input{Source: "s3://data/im/", AllowEmpty: true}},
		"allow_empty in the split": {in: sheaf.Input{Source: "s3://data/im/"}, split: &sheaf.Split{AllowEmpty: true}},
	} {
		err := source.CheckInputs(t.Context(), &sheaf.Job{Inputs: []sheaf.Input{c.in}, Split: c.split}, bucket.sources)
		if (err != nil) != c.isError || c.isError && sheaf.ClassOf(err) != sheaf.NotFound {
			t.Errorf("%s: got %v, want NotFound = %t", name, err, c.isError)
		}
	}
}

func TestPublishedResultsNeedLatest(t *testing.T) {
	const latest = `{"format": 1, "run": "r", "job": "j", "outputs": "r/1/outputs"}`
	for name, c := range map[string]struct {
		file, content string
		in            sheaf.Input
		isError       bool
	}{
		"not stated":        {file: "latest.json", content: latest, isError: true},
		"latest = true":     {file: "latest.json", content: latest, in: sheaf.Input{Latest: true}},
		"latest = false":    {file: "latest.json", content: latest, in: sheaf.Input{NotLatest: true}},
		"of another author": {file: "latest.json", content: `{"version": "1.2"}`},
		"another name":      {file: "a.json", content: latest},
	} {
		for _, p := range []*testSource{diskSource(t, c.file, c.content), bucketSource(t, c.file, c.content)} {
			c.in.Source = p.url
			err := source.CheckInputs(t.Context(), &sheaf.Job{Inputs: []sheaf.Input{c.in}}, p.sources)
			if (err != nil) != c.isError || c.isError && !strings.Contains(fmt.Sprint(err), "has published results") {
				t.Errorf("%s in %s: got %v, want an error = %t", name, p.url, err, c.isError)
			}
		}
	}
}

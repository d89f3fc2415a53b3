package userfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func jobWithInput(dir, glob string) *sheaf.Job {
	job := &sheaf.Job{Name: "j", Inputs: []sheaf.Input{{Name: "in", Source: sheaf.FileURL(dir), Mount: "/in"}}}
	if glob != "" {
		job.Split = &sheaf.Split{Glob: glob}
	}
	return job
}

func TestResultWithinAnInput(t *testing.T) {
	for name, c := range map[string]struct {
		result, glob                          string
		isLeftOut, upload, hasOwn, isRejected bool
	}{
		"on a cluster":                     {result: "in/out", isRejected: true},
		"in a matched directory":           {result: "in/a/out", glob: "/*/", isRejected: true},
		"beside the input":                 {result: "out"},
		"beyond the glob":                  {result: "in/out", glob: "/*.csv"},
		"a local run":                      {result: "in/out", isLeftOut: true},
		"an upload":                        {result: "in/out", upload: true},
		"a directory with the user's file": {result: "in/out", isLeftOut: true, hasOwn: true, isRejected: true},
		"the input itself":                 {result: "in", isLeftOut: true, isRejected: true},
	} {
		root := t.TempDir()
		dir, job := filepath.Join(root, c.result), jobWithInput(filepath.Join(root, "in"), c.glob)
		job.Inputs[0].Upload = c.upload
		err := os.MkdirAll(dir, 0o755)
		if err == nil && c.hasOwn {
			err = os.WriteFile(filepath.Join(dir, "notes"), nil, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := checkResultAsInput(job, dir, c.isLeftOut); (err != nil) != c.isRejected {
			t.Errorf("%s: got %v, want rejected = %t", name, err, c.isRejected)
		}
	}
}

func TestPublishWithinAnInput(t *testing.T) {
	root := t.TempDir()
	for name, c := range map[string]struct {
		to, glob           string
		latest, isRejected bool
	}{
		"the whole input":        {to: "in/out", isRejected: true},
		"in a matched directory": {to: "in/a/out", glob: "/*/", isRejected: true},
		"beside the input":       {to: "in-out"},
		"a split skips it":       {to: "in/out", glob: "/**/*.csv"},
		"its own last result":    {to: "in", latest: true},
	} {
		job := jobWithInput(filepath.Join(root, "in"), c.glob)
		job.Inputs[0].Latest, job.Publish = c.latest, &sheaf.Publish{To: sheaf.FileURL(filepath.Join(root, c.to))}
		if err := CheckPublishedInput(job); (err != nil) != c.isRejected {
			t.Errorf("%s: got %v, want rejected = %t", name, err, c.isRejected)
		}
	}
}

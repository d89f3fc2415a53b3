package jobspec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// chainOf returns the jobs of a pipeline whose stages each follow the one before. Each is the text of its split, and of its other blocks.
func chainOf(t *testing.T, stages ...[2]string) []*sheaf.Job {
	text := "job \"s0\" {\nsplit { rows = [{ sample = \"a\", rep = \"1\" }] }\nshell = \"true\"\noutput \"o\" {}\n}\n"
	for i, s := range stages {
		text += fmt.Sprintf("job \"s%d\" {\ninput \"i\" { source = \"job://s%d/o\" }\nsplit {\n%s\n}\n%s\n"+
			"shell = \"true\"\noutput \"o\" {}\n}\n", i+1, i, s[0], s[1])
	}
	jobs, _, ds := evaluate(Source{Name: "p.hcl", Dir: "/", Data: []byte(text)}, Options{}, maxJobs)
	if len(ds) > 0 {
		t.Fatal(ds)
	}
	for _, job := range jobs {
		Inherit(job, jobs)
	}
	return jobs
}

func TestTies(t *testing.T) {
	stage := func(split string) [2]string { return [2]string{"from = \"i\"\n" + split} }
	bySample := stage(`group_by = "sample"`)
	optional := [2]string{`from = ["i", "c"]`, "input \"c\" {\nsource = \"job://s1/o\"\nwhere = { rep = \"1\" }\nallow_empty = true\n}"}
	for want, stages := range map[string][][2]string{
		"[]":                    {stage(`sweep = { chr = [1] }`)},
		"[{[sample] [sample]}]": {stage(`sweep = { chr = [1] }`), stage(`group_by = ["chr", "sample"]`), bySample},
		// The swept column is not that of the sheet.
		"[{[sample] [sample]} {[] []}]": {bySample, stage(`sweep = { rep = ["x"] }`), stage(`group_by = "rep"`)},
		// Without its partner, the task of a trial would see an empty input.
		"[{[rep] [rep]} {[sample] [sample]} {[] []}]": {stage(`group_by = "rep"`), bySample, optional},
	} {
		jobs := chainOf(t, stages...)
		if got := fmt.Sprint(Ties(jobs[0], jobs)); got != want {
			t.Errorf("%q: got %s, want %s", stages, got, want)
		}
	}
}

// TestKeyOutsideColumns: servers and clients use the key as an index.
func TestKeyOutsideColumns(t *testing.T) {
	job := chainOf(t, [2]string{`from = "i"`})[1]
	job.Split.From.Key = []string{"other"}
	if err := Check(job, nil); err == nil || !strings.Contains(err.Error(), `key "other" is not among`) {
		t.Errorf("got %v, want the key rejected", err)
	}
}

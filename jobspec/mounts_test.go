package jobspec

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestNamedMounts(t *testing.T) {
	for text, want := range map[string]bool{
		"/in": true, "wc /in/*": true, "find /in -type f": true, "--from=/in": true, `cat "/in"`: true, "/out /in": true,
		"/input": false, "/data/in": false, "$DIR/in": false, "${X}/in": false, "/in-2": false, "~/in": false, "in": false,
		"/input /in": true,
	} {
		job := &sheaf.Job{Inputs: []sheaf.Input{{Name: "my-in", Mount: "/in"}},
			Task: sheaf.Task{Name: "t", Driver: "exec", Config: map[string]any{"args": []any{"-c", text}}}}
		got := NamedMounts(job)
		if (len(got) == 1) != want || want && got[0] != (NamedMount{"t", "exec", "/in", "SHEAF_INPUT_MY_IN"}) {
			t.Errorf("%q: got %+v, want %v", text, got, want)
		}
		job.Task.Config, job.Task.Files = nil, []sheaf.JobFile{{Path: "t.sh", Data: []byte(text)}}
		if got := NamedMounts(job); (len(got) == 1) != want {
			t.Errorf("%q in a file: got %+v, want %v", text, got, want)
		}
	}
	reducing := &sheaf.Job{
		Outputs: []sheaf.Output{{Name: "parts", Path: "/parts"}},
		Task:    sheaf.Task{Name: "t", Env: map[string]string{"TO": "/parts"}},
		Reduce: &sheaf.Reduce{Task: sheaf.Task{Name: "sum", Config: map[string]any{"command": "cat /parts/x > /sum/x"}},
			Outputs: []sheaf.Output{{Name: "sum", Path: "/sum"}}},
	}
	if got := NamedMounts(reducing); len(got) != 3 || got[0].Variable != "SHEAF_OUTPUT_PARTS" || got[1].Variable != "SHEAF_INPUT_PARTS" ||
		got[2].Variable != "SHEAF_OUTPUT_SUM" {
		t.Errorf("a job with a reduce: got %+v, want the variables of three mounts", got)
	}
}

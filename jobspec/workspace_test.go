package jobspec

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// TestCheckWorkspace: a workspace that could not work as written is rejected.
func TestCheckWorkspace(t *testing.T) {
	for want, change := range map[string]func(*sheaf.Job, *sheaf.Workspace){
		"":                             func(*sheaf.Job, *sheaf.Workspace) {},
		"needs an output":              func(j *sheaf.Job, _ *sheaf.Workspace) { j.Outputs[0].Path = "/out" },
		"does not support a workspace": func(j *sheaf.Job, _ *sheaf.Workspace) { j.Task.Driver, j.Task.Config = "mock", nil },
		"files that travel": func(j *sheaf.Job, _ *sheaf.Workspace) {
			j.Task.Files = []sheaf.JobFile{{Path: "a", Data: []byte{}}}
		},
		"work_dir cannot":            func(j *sheaf.Job, _ *sheaf.Workspace) { j.Task.Config["work_dir"] = "/a" },
		"there is no input":          func(_ *sheaf.Job, w *sheaf.Workspace) { w.Shared = "other" },
		"already the project":        func(_ *sheaf.Job, w *sheaf.Workspace) { w.Shared = "code" },
		"cannot be used for project": func(_ *sheaf.Job, w *sheaf.Workspace) { w.Project = "data" },
		"cannot be used for items":   func(_ *sheaf.Job, w *sheaf.Workspace) { w.Items = "code" },
		"need items":                 func(_ *sheaf.Job, w *sheaf.Workspace) { w.Items = "" },
		"needs files or stdin":       func(_ *sheaf.Job, w *sheaf.Workspace) { w.Files = nil },
		"not a clean relative path":  func(_ *sheaf.Job, w *sheaf.Workspace) { w.Dir = "../a" },
		"unknown run-time reference": func(_ *sheaf.Job, w *sheaf.Workspace) { w.Dirs = []string{"${row.other}"} },
		"needs a task with a workspace": func(j *sheaf.Job, _ *sheaf.Workspace) {
			j.Task.Workspace, j.Task.Env = nil, map[string]string{"D": "${execution.dir}"}
		},
		"has a value for each item": func(_ *sheaf.Job, w *sheaf.Workspace) { w.Stdin = "${row.path}" },
	} {
		job := &sheaf.Job{Name: "j", Outputs: []sheaf.Output{{Name: "files", Path: sheaf.WorkingDir}},
			Inputs: []sheaf.Input{{Name: "code", Source: "file:///c", Mount: "/c", Broadcast: true},
				{Name: "data", Source: "file:///d", Mount: "/d"}},
			Split: &sheaf.Split{BatchSize: 2, Rows: &sheaf.Rows{Columns: []string{"path"}, Values: [][]string{{"a"}}}},
			Task: sheaf.Task{Name: "t", Driver: "exec", Config: map[string]any{"command": "true"},
				Workspace: &sheaf.Workspace{Project: "code", Items: "data", Files: []string{"${row.path}"}}}}
		Defaults(job)
		change(job, job.Task.Workspace)
		if err := Check(job, schema.BuiltIn()); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

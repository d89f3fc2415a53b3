package flagjob

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// describeFiles lists files as "path=content", with * after those that are executable.
func describeFiles(files []sheaf.JobFile) string {
	var list []string
	for _, f := range files {
		text := f.Path + "=" + string(f.Data)
		if f.Executable {
			text += "*"
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func TestAttachPath(t *testing.T) {
	dir := treetest.Write(t, map[string]string{
		"run.sh*": "r", "lib/a": "a", "lib/sub/b": "b", "lib/.git/objects": "no", "lib/link": "-> ../run.sh", "lib/dir": "-> sub",
		"loop/again": "-> .", "broken/link": "-> nowhere", "large/big": "b", "large/small": "s",
	})
	if err := os.Truncate(filepath.Join(dir, "large/big"), sheaf.MaxTaskFileBytes+1); err != nil {
		t.Fatal(err)
	}
	other := treetest.Write(t, map[string]string{"x/y": "y"})
	for _, tt := range []struct{ path, want, wantErr string }{
		{"run.sh", "run.sh=r*", ""},
		{"./lib//a", "lib/a=a", ""},
		{"lib", "lib/a=a lib/dir/b=b lib/link=r* lib/sub/b=b", ""},
		{other + "/x", "x/y=y", ""},
		{filepath.Join("..", filepath.Base(dir), "lib", "a"), "lib/a=a", ""},
		{"none", "", "none: no such file"},
		{"loop", "", "link to a folder around it"},
		{"broken", "", "broken/link: no such file"},
		{"large", "", `"large/big" with 134,217,729`},
		{"/dev/null", "", "neither a file nor a folder"},
	} {
		var task sheaf.Task
		err := new(Builder).attachPath(&task, dir, tt.path)
		if tt.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("%s: got %v, want %q", tt.path, err, tt.wantErr)
			}
		} else if got := describeFiles(task.Files); err != nil || got != tt.want {
			t.Errorf("%s: got %s, %v, want %s", tt.path, got, err, tt.want)
		}
	}
}

func TestAttachNamedFiles(t *testing.T) {
	dir := treetest.Write(t, map[string]string{
		"train.py*": "t", "bin/x*": "x", "sort*": "mine", "tool-of-mine*": "m", "plain.sh": "p", "crlf.sh*": "#!/bin/sh\r\n",
		"data.csv": "d",
		"large*":   strings.Repeat("x", jobspec.MaxFileBytes+1), "sub/job.hcl": "",
	})
	for _, tt := range []struct {
		dir, driver, command       string
		args                       []any
		want, wantProgram, wantErr string
		unsent                     []string
	}{
		{command: "./train.py", want: "train.py=t*"},
		{command: "bin/x", args: []any{"data.csv", "none.csv"}, want: "bin/x=x*", unsent: []string{"data.csv"}},
		{command: "sh", args: []any{"-c", "wc -l 'data.csv'; true"}, unsent: []string{"data.csv"}},
		{command: "sort"},
		{command: "tool-of-mine", want: "tool-of-mine=m*"},
		{command: "plain.sh"},
		{command: "./none"},
		{command: "./${partition.index}"},
		{command: "./plain.sh", wantErr: "chmod +x ./plain.sh"},
		{command: "./crlf.sh", wantErr: "Windows line endings"},
		{command: "./large", wantProgram: dir + "/large"},
		{dir: "/sub", command: "../train.py", want: "train.py=t*", wantProgram: "./train.py"},
		{driver: "mock", command: "./train.py"},
	} {
		if tt.driver == "" {
			tt.driver = "exec"
		}
		job := &sheaf.Job{Task: sheaf.Task{Driver: tt.driver, Config: map[string]any{"command": tt.command, "args": tt.args}}}
		b := &Builder{}
		err := b.attachNamedFiles(job, dir+tt.dir)
		if tt.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("%s: got %v, want %q", tt.command, err, tt.wantErr)
			}
			continue
		}
		if tt.wantProgram == "" {
			tt.wantProgram = tt.command
		}
		unsent := findUnsentFiles(job, &job.Task, dir+tt.dir)
		if got := describeFiles(job.Task.Files); err != nil || got != tt.want || job.Task.Config["command"] != tt.wantProgram ||
			!slices.Equal(unsent, tt.unsent) {
			t.Errorf("%s: got files %q, program %v, unsent %q, %v; want %+v",
				tt.command, got, job.Task.Config["command"], unsent, err, tt)
		}
	}
}

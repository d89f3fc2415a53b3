//go:build unix

package upload

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSelection: an upload has only what its jobs can read, and fails if that includes a secret file.
func TestSelection(t *testing.T) {
	const source = "file:///data"
	for _, c := range []struct {
		name          string
		globs         []string // of one job each; "" for a job without a split
		takesHidden   bool
		want, wantErr string
	}{
		{name: "secrets beside the matches", globs: []string{"/*.txt"}, want: "a.txt=a"},
		{name: "union of two jobs", globs: []string{"/*.txt", "/*.csv"}, want: "a.txt=a b.csv=b"},
		{name: "parameter", globs: []string{"/${param.day}/*.log"}, want: "mon/c.log=c tue/d.log=d"},
		{name: "result of the command", globs: []string{"/**/*.txt"}, want: "a.txt=a"},
		{name: "hidden files by choice", globs: []string{"/*.txt"}, takesHidden: true, want: ".draft.txt=h a.txt=a"},
		{name: "secret among the matches", globs: []string{"/.e*"}, wantErr: `.env" is a secret file`},
		{name: "file of -secret", globs: []string{"/*.dat"}, wantErr: `access.dat" is a secret file`},
		{name: "whole directory", globs: []string{""}, wantErr: `id_rsa" is a secret file`},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := writeTree(t, map[string]string{"a.txt": "a", "b.csv": "b", "mon/c.log": "c", "tue/d.log": "d", ".draft.txt": "h",
				"out/old.txt": "o", ".env": "KEY=1", ".ssh/id_rsa": "k", "access.dat": "s"})
			var jobs []*sheaf.Job
			for _, glob := range c.globs {
				job := &sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Source: source, Mount: "/in", Upload: true}}}
				if glob != "" {
					job.Split = &sheaf.Split{Glob: glob, BatchSize: 1, TakesHidden: c.takesHidden}
				}
				jobs = append(jobs, job)
			}
			screen := Screen{ResultDirs: []string{filepath.Join(root, "out")}, SecretFiles: []string{filepath.Join(root, "access.dat")}}
			got, err := describe(t, Tree{Root: root, Screen: screen, readers: findReaders(jobs, Screen{})[source]})
			if got != c.want || (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got %q and the error %v, want %q and %q", got, err, c.want, c.wantErr)
			}
		})
	}
}

// TestSecretFileAsSource: a secret file travels as an input of its own, unless it is the file of -secret.
func TestSecretFileAsSource(t *testing.T) {
	file := filepath.Join(writeTree(t, map[string]string{".env": "x"}), ".env")
	if got, err := describe(t, Tree{Root: file}); err != nil || got != ".env=x" {
		t.Errorf("got %q, %v, want the file", got, err)
	}
	if _, err := describe(t, Tree{Root: file, Screen: Screen{SecretFiles: []string{file}}}); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("file of -secret: got %v, want Invalid", err)
	}
}

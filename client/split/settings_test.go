package split

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestPathsInSettings: a path in a configuration file counts like one in a sourced script, whether the file is sent or named.
func TestPathsInSettings(t *testing.T) {
	for _, c := range []struct {
		name, content, warned string
		noticed               bool
	}{
		{name: "config.yaml", content: "ref: DIR/g.fa\n", warned: "g.fa"},
		{name: "config.YML", content: "refs: [DIR/g.fa]\n", warned: "g.fa"},
		{name: "config.yaml", content: "ref: DIR/my ref.fa # the genome\n", warned: "my ref.fa"},
		{name: "config.yaml", content: "ref: ~/g.fa\n", warned: "g.fa"},
		{name: "config.yaml", content: "index: DIR/g\n", warned: "g*"},
		{name: "config.json", content: `{"ref":"DIR/g.fa"}`, warned: "g.fa"},
		{name: "config.toml", content: "ref = 'DIR/my ref.fa'\n", warned: "my ref.fa"},
		{name: "config.ini", content: "[a]\nref=DIR/g.fa\n", warned: "g.fa"},
		{name: "config.ini", content: "tool = DIR/tool.py\n", noticed: true},
		{name: "config.ini", content: "; DIR/g.fa\n  # DIR/tool.py\nshell=/bin/sh\nurl=https://example.com/a\nout=DIR/new\n"},
		{name: "notes.md", content: "DIR/g.fa\n"},
	} {
		for _, sent := range []bool{true, false} {
			dir := t.TempDir()
			write := func(name, content string) error { return os.WriteFile(dir+"/"+name, []byte(content), 0o644) }
			content := strings.ReplaceAll(c.content, "DIR", dir)
			if err := errors.Join(write("g.fa", "1"), write("my ref.fa", "1"), write("tool.py", "import util"), write("util.py", "1"),
				write(c.name, content)); err != nil {
				t.Fatal(err)
			}
			job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "sh"}}}
			job.Task.Config["args"] = []any{"-c", "true --config " + dir + "/" + c.name}
			if sent {
				job.Task.Config["args"], job.Task.Files = []any{"-c", "true"}, []sheaf.JobFile{{Path: c.name, Data: []byte(content)}}
			}
			sources := source.Config{TaskEnv: []string{"HOME=" + dir}}
			before, warnings, err := Fingerprinter(t.Context(), job, sources)
			want := ""
			if c.warned != "" {
				want = fmt.Sprintf(untrackedWarning, dir+"/"+c.warned)
			}
			if got := strings.Join(warnings, "\n"); err != nil || got != want {
				t.Fatalf("%q, sent %t: got the warnings %q, %v, want %q", c.content, sent, got, err, want)
			}
			if err := errors.Join(write("g.fa", "2"), write("util.py", "2")); err != nil {
				t.Fatal(err)
			}
			after, _, err := Fingerprinter(t.Context(), job, sources)
			if err != nil || (before.Programs != after.Programs) != c.noticed {
				t.Errorf("%q, sent %t: got the error %v or the opposite of noticed = %t", c.content, sent, err, c.noticed)
			}
		}
	}
}

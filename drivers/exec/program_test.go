package exec_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestProgramsInJobFiles runs programs that lie in the working directory.
func TestProgramsInJobFiles(t *testing.T) {
	dir := t.TempDir()
	var mounts []*driverpb.Mount
	for _, f := range []struct {
		name, content string
		mode          os.FileMode
	}{
		{"bin/hello", "#!/bin/sh\necho hello $0 $1\n", 0o555},
		{"plain", "echo plain $0 $1\n", 0o555},
		{"sort", "echo the wrong one\n", 0o555},
		{"locked", "echo x\n", 0o444},
		{"crlf", "#!/bin/sh\r\necho x\r\n", 0o555},
		{"far", "#!/opt/none/python9\n", 0o555},
	} {
		path := filepath.Join(dir, f.name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(f.content), f.mode); err != nil {
			t.Fatal(err)
		}
		mounts = append(mounts, &driverpb.Mount{Source: path, Target: f.name, ReadOnly: true})
	}
	s := open(t)
	for i, tt := range []struct{ command, out, err string }{
		{"bin/hello", "hello bin/hello arg\n", ""},
		{"./bin/hello", "hello ./bin/hello arg\n", ""},
		{"./plain", "plain ./plain arg\n", ""},
		{"plain", "plain ./plain arg\n", ""},
		{"sort", "", ""}, // that in PATH fails, since there is no file "arg"
		{"./locked", "", "not an executable file"},
		{"./crlf", "", "Windows line endings"},
		{"./far", "", `"/opt/none/python9"`},
		{"./none", "", "does not exist"},
	} {
		r := s.Run(&driverpb.Start{Execution: fmt.Sprint("r.", i, ".1"), ConfigJson: config(t, tt.command, "arg"), Mounts: mounts})
		if string(r.Stdout) != tt.out || r.Exited.GetNotStarted() != (tt.err != "") || !strings.Contains(r.Exited.GetError(), tt.err) {
			t.Errorf("%s prints %q and ends with %v, want %q and %q", tt.command, r.Stdout, r.Exited, tt.out, tt.err)
		}
	}
}

func TestLeftFiles(t *testing.T) {
	s := open(t)
	file, out := filepath.Join(t.TempDir(), "file"), t.TempDir()
	if err := os.WriteFile(file, nil, 0o444); err != nil {
		t.Fatal(err)
	}
	jobFile := &driverpb.Mount{Source: file, Target: "sub/file", ReadOnly: true}
	for i, tt := range []struct {
		script, workDir string
		mounts          []*driverpb.Mount
		left            bool
	}{
		{"true", "", nil, false},
		{"echo >x", "", nil, true},
		{"echo >x; rm x", "", nil, false},
		{"echo >$TMPDIR/x", "", nil, false},
		{"true", t.TempDir(), nil, false},
		{"echo >x", t.TempDir(), nil, true},
		{"cat sub/file", "", []*driverpb.Mount{jobFile}, false},
		{"echo >x", "", []*driverpb.Mount{jobFile}, true},
		{"echo >x", "", []*driverpb.Mount{{Source: out, Target: "."}}, false},
	} {
		start := shell(t, fmt.Sprint("r.", i, ".1"), tt.script)
		start.WorkDir, start.Mounts = tt.workDir, tt.mounts
		if x := s.Run(start).Exited; x.GetExitCode() != 0 || x.GetLeftFiles() != tt.left {
			t.Errorf("%q with %v: %v, want left_files %t", tt.script, tt.mounts, x, tt.left)
		}
	}
}

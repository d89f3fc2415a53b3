package exec_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/internal/localexec"
)

// afterShell continues once the shell that has started it is gone.
const afterShell = `while kill -0 $$ 2>/dev/null; do sleep 0.01; done; `

func openLocal(t *testing.T) *drivertest.Session {
	t.Helper()
	d := exec.New()
	d.Local, d.Guard = &exec.Local{Shell: &localexec.Shell{Env: os.Environ()}}, "true"
	if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	return drivertest.Open(t, d)
}

func shellIn(t *testing.T, dir, id, script string) *driverpb.Start {
	t.Helper()
	data, err := json.Marshal(map[string]any{"command": "sh", "args": []string{"-c", script}, "work_dir": dir})
	if err != nil {
		t.Fatal(err)
	}
	return &driverpb.Start{Execution: id, ConfigJson: data, Env: []string{"SHEAF_EXECUTION_ID=" + id}}
}

// The end of one execution killed the background processes for which another one was waiting.
func TestOrphansOfWaitingExecution(t *testing.T) {
	s := openLocal(t)
	const rest = `echo ready; until [ -e go ]; do sleep 0.01; done; echo whole >out`
	for i, script := range []string{
		`(` + afterShell + rest + `) &`,
		`(` + afterShell + `exec env -i PATH="$PATH" setsid sh -c '` + rest + `') &`,
		// The parent leaves the session, and its child stays there. Neither has the pipes.
		`( (` + afterShell + `until [ -e left ]; do sleep 0.01; done; echo ready; exec >&- 2>&-; ` + rest + `) &
			exec setsid sh -c ': >left; exec sleep 1000' >&- 2>&-) &`,
	} {
		dir, id := t.TempDir(), fmt.Sprintf("r.%d.1", i)
		s.Start(shellIn(t, dir, id, script))
		s.Printed(id, "ready")
		s.Run(shellIn(t, dir, "other"+id, "sleep 0.1"))
		if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		s.Wait(id)
		if got, err := os.ReadFile(filepath.Join(dir, "out")); string(got) != "whole\n" {
			t.Errorf("%s: got %q, %v, want a whole file", script, got, err)
		}
	}
}

// Each background process starts another one and exits, while other executions end.
func TestOrphansInRelay(t *testing.T) {
	s, dir := openLocal(t), t.TempDir()
	const count = 40
	for i := range count {
		s.Start(shellIn(t, dir, fmt.Sprintf("r.%d.1", i),
			fmt.Sprintf(`exec >&- 2>&-; f() { if [ $1 = 0 ]; then : >%d; else f $(($1 - 1)) & fi; }; f %[1]d`, i)))
	}
	for i := range count {
		s.Wait(fmt.Sprintf("r.%d.1", i))
		if _, err := os.Stat(filepath.Join(dir, fmt.Sprint(i))); err != nil {
			t.Error(err)
		}
	}
}

func TestOrphansAreReported(t *testing.T) {
	s := open(t)
	for i, test := range []struct {
		script, stdout, stderr string
		await                  bool
	}{
		{script: "sleep 1000 &", stderr: drivers.LeftoversNotice},
		{script: "sleep 1000 & exit 1"},
		{script: "true & wait"},
		{script: "(" + afterShell + "echo late) &", await: true, stdout: "late\n"},
	} {
		start := shell(t, fmt.Sprintf("r.%d.1", i), test.script)
		start.AwaitBackground = test.await
		if r := s.Run(start); string(r.Stdout) != test.stdout || string(r.Stderr) != test.stderr {
			t.Errorf("%s: got %q and %q, want %q and %q", test.script, r.Stdout, r.Stderr, test.stdout, test.stderr)
		}
	}
}

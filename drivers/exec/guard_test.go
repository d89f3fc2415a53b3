package exec

import (
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"syscall"
	"testing"
)

// TestGuardFindsUnrecordedSession: the driver was killed between the start of a program and the record of its pid.
func TestGuardFindsUnrecordedSession(t *testing.T) {
	table, err := os.Create(t.TempDir() + "/table")
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	(&guard{table: table}).record(0, 0, []string{"SHEAF_EXECUTION_ID=guarded.0.1"}, int(w.Fd()))
	cmd := osexec.Command("/bin/sh", "-c", "env -i sleep 600 >/dev/null & echo $!; exec env -i sleep 600")
	cmd.Stdout, cmd.Env, cmd.SysProcAttr = w, []string{"PATH=/usr/bin:/bin"}, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	defer syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	var silent int
	if _, err := fmt.Fscanln(r, &silent); err != nil {
		t.Fatal(err)
	}
	entries, _ := io.ReadAll(table)
	tasks := readGuardTable(entries)
	if !tasks.claim(cmd.Process.Pid) || !tasks.claim(silent) || tasks.claim(os.Getpid()) {
		t.Errorf("got the sessions %v, want only that of the process with the pipe", tasks.sessions)
	}
}

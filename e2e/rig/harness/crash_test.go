package harness

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestCrashBehindPipe(t *testing.T) {
	program := filepath.Join(t.TempDir(), "panics")
	check, err := buildWithCrashLog(program, "./testdata/panics")
	if err != nil {
		t.Fatal(err)
	}
	Command{Binary: program}.MustRun(t)
	if err := check(); err != nil {
		t.Errorf("got %v, want no crash", err)
	}
	Command{Binary: "sh"}.MustRun(t, "-c", `"$0" boom 2>&1 | wc -l`, program)
	if err := check(); err == nil || !strings.Contains(err.Error(), "panic: boom") {
		t.Errorf("got %v, want the panic", err)
	}
}

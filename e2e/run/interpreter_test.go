package run

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// interpreterName is the name under which the test binary runs one script instead of the tests.
const interpreterName = "interpret-script"

// interpret runs a script in the directory of its file and with the environment of this process. It prints the script's log.
func interpret(script string) (exitCode int) {
	dir := filepath.Dir(script)
	params := testscript.Params{
		Files:              []string{script},
		WorkdirRoot:        dir,
		Cmds:               scriptCommands(),
		RequireUniqueNames: true,
		Deadline:           time.Now().Add(harness.Timeout),
		Setup: func(env *testscript.Env) error {
			env.Vars = append([]string{"WORK=" + env.WorkDir}, os.Environ()...)
			return errors.Join(
				os.Remove(filepath.Join(env.WorkDir, ".tmp")), // testscript's own TMPDIR
				os.Mkdir(env.Getenv("HOME"), 0o755),
				os.Mkdir(env.Getenv("TMPDIR"), 0o755),
			)
		},
	}
	reporter := &scriptReporter{}
	testscript.RunT(reporter, params)
	if reporter.failed {
		return 1
	}
	return 0
}

// scriptReporter is the [testscript.T] of a script that runs outside `go test`.
type scriptReporter struct{ failed bool }

func (r *scriptReporter) Parallel()       {}
func (r *scriptReporter) Verbose() bool   { return false }
func (r *scriptReporter) Log(args ...any) { fmt.Println(args...) }

// Skip fails the script. Build constraints select the tests, so that none is left out unnoticed.
func (r *scriptReporter) Skip(...any) { r.Fatal("scripts must not be skipped") }

func (r *scriptReporter) Fatal(args ...any) {
	r.Log(args...)
	r.FailNow()
}

func (r *scriptReporter) FailNow() {
	r.failed = true
	runtime.Goexit()
}

// Run runs the script in a goroutine of its own, which FailNow can stop.
func (r *scriptReporter) Run(_ string, script func(testscript.T)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		script(r)
	}()
	<-done
}

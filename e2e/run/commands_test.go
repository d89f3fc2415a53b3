package run

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// awkwardNames are the files that awkward-files creates, in the order of their names.
var awkwardNames = []string{"in/$(touch hacked).txt", "in/-n.txt", `in/it's "a b".txt`, "in/new\nline.txt", "in/sub/z.txt"}

// scriptCommands returns the custom commands of one script. The package's documentation describes them.
func scriptCommands() map[string]func(*testscript.TestScript, bool, []string) {
	job := &backgroundJob{}
	return map[string]func(*testscript.TestScript, bool, []string){
		"await":         command(1, await),
		"awkward-files": command(0, awkwardFiles),
		"exited":        command(1, job.exited),
		"exits":         command(2, exits),
		"expand":        command(1, expand),
		"killgroup":     command(1, job.killGroup),
		"lines":         command(1, lines),
		"write":         command(1, write),
	}
}

// command returns a script command that cannot be negated and needs at least minArgs arguments.
func command(minArgs int, run func(*testscript.TestScript, []string)) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, negated bool, args []string) {
		if negated {
			ts.Fatalf("this command cannot be negated")
		}
		if len(args) < minArgs {
			ts.Fatalf("got %d arguments, want at least %d", len(args), minArgs)
		}
		run(ts, args)
	}
}

func await(ts *testscript.TestScript, args []string) {
	succeeds := func() bool {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = ts.MkAbs(".")
		return cmd.Run() == nil
	}
	// This is shorter than the script's timeout, so that the log shows the line.
	if !harness.Eventually(harness.Timeout/2, succeeds) {
		ts.Fatalf("got a timeout, want %q to succeed", args)
	}
}

func awkwardFiles(ts *testscript.TestScript, _ []string) {
	for i, name := range awkwardNames {
		write(ts, []string{name, strconv.Itoa(i + 1)})
	}
}

func exits(ts *testscript.TestScript, args []string) {
	err := ts.Exec(args[1], args[2:]...)
	code := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	checkExitCode(ts, code, args[0])
}

func checkExitCode(ts *testscript.TestScript, got int, want string) {
	if strconv.Itoa(got) != want {
		ts.Fatalf("got exit code %d, want %s", got, want)
	}
}

func expand(ts *testscript.TestScript, args []string) {
	content := strings.ReplaceAll(ts.ReadFile(args[0]), "$WORK", ts.Getenv("WORK"))
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(content), 0o644))
}

func lines(ts *testscript.TestScript, args []string) {
	got, want := ts.ReadFile(args[0]), joinLines(args[1:])
	if got != want {
		ts.Fatalf("got %q in %s, want %q", got, args[0], want)
	}
}

func write(ts *testscript.TestScript, args []string) {
	path := ts.MkAbs(args[0])
	ts.Check(os.MkdirAll(filepath.Dir(path), 0o755))
	ts.Check(os.WriteFile(path, []byte(joinLines(args[1:])), 0o644))
}

func joinLines(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}

// backgroundJob remembers the command that killgroup signaled, because testscript forgets it at `wait`.
type backgroundJob struct{ cmd *exec.Cmd }

func (j *backgroundJob) killGroup(ts *testscript.TestScript, args []string) {
	signal, ok := map[string]syscall.Signal{"-INT": syscall.SIGINT, "-KILL": syscall.SIGKILL}[args[0]]
	if !ok {
		ts.Fatalf("got the signal %s, want -INT or -KILL", args[0])
	}
	background := ts.BackgroundCmds()
	if len(background) != 1 {
		ts.Fatalf("got %d background commands, want 1", len(background))
	}
	j.cmd = background[0]
	ts.Check(syscall.Kill(-j.cmd.Process.Pid, signal))
}

func (j *backgroundJob) exited(ts *testscript.TestScript, args []string) {
	if j.cmd == nil || len(ts.BackgroundCmds()) > 0 {
		ts.Fatalf("exited must follow killgroup and wait")
	}
	checkExitCode(ts, j.cmd.ProcessState.ExitCode(), args[0])
}

package exec_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// Each execution has its own working directory, so that scratch files of the same name do not collide.
func TestOwnWorkingDirectory(t *testing.T) {
	s := open(t)
	const claim = `pwd; set -e; [ -z "$(ls -A)$(ls -A "$TMPDIR")" ]; set -C; echo mine > scratch; mkdir sub; chmod 0 sub`
	used := map[string]bool{}
	for round := range 3 {
		var ids []string
		for i := range 3 {
			start := shell(t, fmt.Sprintf("r%d.%d.1", round, i), claim+"; echo ready; exec sleep 1000")
			s.Start(start)
			s.Printed(start.GetExecution(), "ready")
			ids = append(ids, start.GetExecution())
		}
		existing := map[string]bool{}
		for _, id := range ids {
			dir, _, _ := strings.Cut(s.Stdout(id), "\n")
			if existing[dir] || !filepath.IsAbs(dir) || dir == "/" {
				t.Errorf("%s: got working directory %q, want a private one", id, dir)
			}
			existing[dir], used[dir] = true, true
			s.Stop(id, "SIGKILL", 0)
			s.Wait(id)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for dir := range used {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: got %v, want it removed", dir, err)
		}
	}
}

// A program may delete, move or replace its directories: the next one finds its own.
func TestRemovedScratchDirectories(t *testing.T) {
	s, saved := open(t), t.TempDir()
	for i, script := range []string{
		`cd /; rmdir "$OLDPWD" "$TMPDIR"`, `mv "$PWD" ` + saved + `/moved`, `cd /; rmdir "$OLDPWD"; ln -s ` + saved + ` "$OLDPWD"`,
		`chmod 500 . "$TMPDIR"`, `cd "$TMPDIR"; touch -- -rf "a b" "$(printf '\377\n')"`, "true",
	} {
		if r := s.Run(shell(t, fmt.Sprintf("r.%d.1", i),
			`[ -z "$(ls -A . "$TMPDIR" | grep -v :)" ] && [ -w . ] && [ -k "$TMPDIR" ] && `+script)); r.Exited.GetExitCode() != 0 {
			t.Errorf("before %s: got %v with stderr %q, want clean directories", script, r.Exited, r.Stderr)
		}
	}
	if _, err := os.Stat(filepath.Join(saved, "moved")); err != nil {
		t.Errorf("file that a program moved away: got %v, want it to exist", err)
	}
}

// An input at /tmp, or a new directory in it, may hide the directories: the program still runs.
func TestMountsOverTheDirectories(t *testing.T) {
	needs.Root(t)
	s, in := open(t), t.TempDir()
	if err := os.WriteFile(filepath.Join(in, "a"), []byte("input"), 0o644); err != nil {
		t.Fatal(err)
	}
	for i, target := range []string{os.TempDir(), os.TempDir() + "/not-there", "/not-there"} {
		for _, part := range []string{"0", "1"} {
			start := shell(t, fmt.Sprintf("r%d.%s.1", i, part), `set -e; cat `+target+`/a; [ -z "$TMPDIR" ] || touch "$TMPDIR/file"; cd ~`)
			start.Mounts = []*driverpb.Mount{{Source: in, Target: target, ReadOnly: true}}
			if r := s.Run(start); r.Exited.GetExitCode() != 0 || string(r.Stdout) != "input" {
				t.Errorf("input at %s: got %v, stdout %q, stderr %q, want the input", target, r.Exited, r.Stdout, r.Stderr)
			}
		}
	}
}

// git, ssh, R and a shell's ~ need HOME.
func TestDefaultEnvironment(t *testing.T) {
	s := open(t)
	r := s.Run(shell(t, "r.0.1",
		`cd ~ && [ "$PWD" = "$HOME" ] && [ "$(id -un)" = "$USER$LANG" ] && [ "$USER" = "$LOGNAME" ] && cd "$TMPDIR" && mktemp -p .`))
	if r.Exited.GetExitCode() != 0 {
		t.Errorf("got %v with stderr %q, want exit code 0", r.Exited, r.Stderr)
	}
	start := shell(t, "r.1.1", "echo $HOME $TMPDIR $USER")
	start.Env = []string{"HOME=/given", "TMPDIR=/too", "USER="}
	if r := s.Run(start); string(r.Stdout) != "/given /too\n" {
		t.Errorf("got stdout %q, want the job's own variables", r.Stdout)
	}
}

// The next driver deletes the files of a killed driver's executions.
func TestFilesOfAKilledDriver(t *testing.T) {
	state := t.TempDir()
	first := drivertest.Hosted(t, "exec")
	recoverAt(t, first, state)
	s := drivertest.Open(t, first)
	s.Start(shell(t, "r.0.1", `touch file "$TMPDIR/file"; echo "$PWD"; echo "$TMPDIR"; echo ready; sleep 1000`))
	s.Printed("r.0.1", "ready")
	if err := syscall.Kill(first.Pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	_ = s.Cancel() // its process has exited
	recoverAt(t, drivertest.Hosted(t, "exec"), state)
	for dir := range strings.FieldsSeq(strings.TrimSuffix(s.Stdout("r.0.1"), "ready\n")) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: got %v, want it removed", dir, err)
		}
	}
}

package run

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

const (
	// nobody is the user and group of the scripts, if the tests run as root.
	nobody = 65534
	// gracePeriod is how long processes may take to exit after their script has ended or timed out.
	gracePeriod = 30 * time.Second
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == interpreterName {
		os.Exit(interpret(os.Args[1]))
	}
	harness.Suite{Tools: []string{"bash", "setsid"}, Setup: install}.Main(m)
}

func TestScripts(t *testing.T) {
	t.Parallel()
	topics, err := os.ReadDir("testdata/script")
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range topics {
		t.Run(topic.Name(), func(t *testing.T) {
			t.Parallel()
			runDirectory(t, filepath.Join("testdata/script", topic.Name()))
		})
	}
}

func interpreterPath() string { return filepath.Join(harness.Dir, interpreterName) }

func fixturesDir() string { return filepath.Join(harness.Dir, "fixtures") }

// install copies the test binary and the fixtures to where every user can read them.
func install() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return errors.Join(
		copyFile(self, interpreterPath(), 0o755),
		os.CopyFS(fixturesDir(), os.DirFS("testdata/fixtures")),
		copyFile("../../data/parquet/testdata/duckdb.parquet", filepath.Join(fixturesDir(), "duckdb.parquet"), 0o644),
	)
}

func copyFile(from, to string, mode fs.FileMode) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, mode)
}

// runDirectory runs each script of a directory as a parallel subtest.
func runDirectory(t *testing.T, dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		t.Run(strings.TrimSuffix(entry.Name(), ".txtar"), func(t *testing.T) {
			t.Parallel()
			runScript(t, filepath.Join(dir, entry.Name()))
		})
	}
}

// runScript runs a script in a new directory, with additional environment variables.
//
// The script is interpreted by a child process, because testscript cannot change the user of its commands.
func runScript(t *testing.T, path string, env ...string) {
	t.Helper()
	dir, err := filepath.EvalSymlinks(harness.TempDir(t))
	if err != nil {
		t.Fatal(err)
	}
	// $WORK is named after the script. With a neutral name, no pattern can match a message by the path in it.
	script := filepath.Join(dir, "test.txtar")
	if err := copyFile(path, script, 0o644); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, interpreterPath(), script)
	cmd.Dir = "/"
	cmd.Env = append([]string{
		"PATH=" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin",
		"HOME=" + filepath.Join(dir, "home"),
		"SHELL=/bin/sh", // or a current script(1) starts the user's login shell, which is nologin
		"TMPDIR=" + filepath.Join(dir, "tmp"),
		"FIXTURES=" + fixturesDir(),
		"LC_ALL=C",
		"TERM=xterm",
	}, env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	// After a timeout, the interpreter outlives its commands for a moment, so that it can report which one hung.
	cmd.Cancel = func() error {
		killProcesses(dir)
		return nil
	}
	cmd.WaitDelay = gracePeriod
	defer killProcesses(dir)

	output, err := cmd.CombinedOutput()
	log := strings.ReplaceAll(string(output), script, path)
	switch {
	case ctx.Err() != nil:
		inconclusive.Fatalf(t, "got a timeout after %s, want the script to end\n%s", harness.Timeout, log)
	case err != nil:
		t.Fatalf("%v\n%s", err, log)
	}
	t.Log(log)
	if !harness.Eventually(gracePeriod, func() bool { return len(processes(dir)) == 0 }) {
		t.Errorf("got the processes %v after the script, want none", processes(dir))
	}
	checkNotHacked(t, dir)
}

// processes returns the command lines, by PID, of the processes whose working directory is in dir. That finds the tasks of a script
// even if they have their own process group and environment.
func processes(dir string) map[int]string {
	found := map[int]string{}
	paths, _ := filepath.Glob("/proc/[0-9]*")
	for _, path := range paths {
		cwd, err := os.Readlink(filepath.Join(path, "cwd"))
		if err != nil || !strings.HasPrefix(cwd, dir+"/") {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(path))
		command, _ := os.ReadFile(filepath.Join(path, "cmdline"))
		found[pid] = strings.ReplaceAll(string(command), "\x00", " ")
	}
	return found
}

// killProcesses kills the processes that run in dir, including those that they start meanwhile.
func killProcesses(dir string) {
	harness.Eventually(gracePeriod, func() bool {
		running := processes(dir)
		for pid := range running {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited already
		}
		return len(running) == 0
	})
}

// checkNotHacked fails the test if the first of awkwardNames has run as code anywhere in dir.
func checkNotHacked(t *testing.T, dir string) {
	t.Helper()
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(path) == "hacked" {
			t.Errorf("got %s from a file name that ran as code, want the name to stay data", path)
		}
		return nil
	})
}

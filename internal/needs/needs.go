// Package needs lets a test skip where it lacks root, a program or the history of Git, so that `go test ./...` passes for anybody. Under
// `make test`, which provides all of them, each such skip is a failure.
package needs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// allVariable is set by the targets of make that run all tests.
const allVariable = "SHEAF_TEST_ALL"

// CheckRoot returns an error unless this process is root.
func CheckRoot() error {
	if os.Geteuid() != 0 {
		return errors.New("this needs root: `make test` uses sudo")
	}
	return nil
}

// CheckPrograms returns an error unless each name is in PATH, or is an absolute path that exists.
func CheckPrograms(names ...string) error {
	for _, name := range names {
		_, err := exec.LookPath(name)
		if filepath.IsAbs(name) {
			_, err = os.Stat(name)
		}
		if err != nil {
			return fmt.Errorf("this needs %s: `make test` installs it", name)
		}
	}
	return nil
}

// CheckHistory returns an error unless the source is in a clone that has a commit.
func CheckHistory(commit string) error {
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		return fmt.Errorf("this needs Git, and a clone with the commit %.12s: `git fetch --unshallow` completes a shallow one", commit)
	}
	return nil
}

// Require skips a test if a check has failed.
func Require(t testing.TB, checks ...error) {
	t.Helper()
	if err := errors.Join(checks...); err != nil && os.Getenv(allVariable) != "" {
		t.Fatal(err)
	} else if err != nil {
		t.Skip(err)
	}
}

// Root skips a test without root.
func Root(t testing.TB) {
	t.Helper()
	Require(t, CheckRoot())
}

// Programs skips a test without one of some programs.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	Require(t, CheckPrograms(names...))
}

// RequireForPackage is Require for TestMain: it ends the process.
func RequireForPackage(checks ...error) {
	if err := errors.Join(checks...); err != nil && os.Getenv(allVariable) != "" {
		fmt.Println("FAIL:", err)
		os.Exit(1)
	} else if err != nil {
		fmt.Println("SKIP:", err)
		os.Exit(0)
	}
}

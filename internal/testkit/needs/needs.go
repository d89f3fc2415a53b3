// Package needs lets a test skip where it has no root, program or history of Git, so that `make test` passes for anybody. That counts the
// skipped tests by these messages. In the targets that provide everything, each such skip is a failure.
package needs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// allVariable is set by the targets of make that provide everything.
const allVariable = "SHEAF_TEST_ALL"

// CheckRoot returns an error unless this process is root.
func CheckRoot() error {
	if os.Geteuid() != 0 {
		return errors.New("needs root")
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
			return fmt.Errorf("needs %s", name)
		}
	}
	return nil
}

// CheckHistory returns an error unless the source is in a clone that has a commit.
func CheckHistory(commit string) error {
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		return fmt.Errorf("needs a clone of Git with the commit %.12s: `git fetch --unshallow` completes a shallow one", commit)
	}
	return nil
}

// Require skips a test with the first check that has failed.
func Require(t testing.TB, checks ...error) {
	t.Helper()
	if err := cmp.Or(checks...); err != nil && os.Getenv(allVariable) != "" {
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

// RequireForPackage is Require for the TestMain of a system suite. If a check has failed, it reports one skipped test in place of the
// package's, and ends the process. The packages of `make test` ask in each test instead, so that each is counted.
func RequireForPackage(checks ...error) {
	if cmp.Or(checks...) != nil {
		suite := testing.InternalTest{Name: "TestWholeSuite", F: func(t *testing.T) { Require(t, checks...) }}
		testing.Main(regexp.MatchString, []testing.InternalTest{suite}, nil, nil)
	}
}

// Package leaktest finds goroutines that the tests of a package leave running.
package leaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// exitTimeout is how long to wait for goroutines that are about to end. This takes longer than goleak waits on a loaded
// machine, and when a library closes its resources in the background.
const exitTimeout = time.Minute

// Main runs a package's tests and exits. It fails if the tests pass but goroutines are still running, except for
// ignored ones.
func Main(m *testing.M, ignore ...goleak.Option) { os.Exit(Run(m, ignore...)) }

// Run is like Main, but returns the exit code.
func Run(m *testing.M, ignore ...goleak.Option) int {
	code := m.Run()
	if code == 0 {
		if err := findLeaks(exitTimeout, ignore...); err != nil {
			fmt.Fprintln(os.Stderr, "after all tests:", err)
			code = 1
		}
	}
	return code
}

// findLeaks waits until no goroutine is running, for at most the given time, and returns an error with the remaining ones.
func findLeaks(timeout time.Duration, ignore ...goleak.Option) error {
	for deadline := time.Now().Add(timeout); ; {
		err := goleak.Find(ignore...) // tries for half a second
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

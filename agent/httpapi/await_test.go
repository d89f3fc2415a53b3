package httpapi_test

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// await polls until check succeeds. Regions discover each other over the network, so a test has no event to wait for.
func await(t testing.TB, what string, check func() (done bool, state any)) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) { // polls other regions
		if done, state := check(); done {
			return
		} else if time.Now().After(deadline) {
			inconclusive.Fatalf(t, "timed out waiting until %s: %v", what, state)
		}
	}
}

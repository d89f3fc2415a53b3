package httpapi_test

import (
	"testing"
	"time"
)

// await asks until the answer is good. Regions find each other over the network, which tells a test nothing.
func await(t testing.TB, what string, check func() (done bool, state any)) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) { // polls other regions
		if done, state := check(); done {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s: %v", what, state)
		}
	}
}

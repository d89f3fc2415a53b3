// Package inconclusive fails a test that has timed out or could not start, and so has seen no result. tools/run-tests repeats only such
// tests. Any other failure may be a fault that shows only now and then, and fails the run at once.
package inconclusive

import "testing"

// Attribute marks such a test in the output of `go test -json`.
const Attribute = "inconclusive"

// Fatalf is like t.Fatalf. It does not mark a test that has failed already.
func Fatalf(t testing.TB, format string, args ...any) {
	t.Helper()
	if !t.Failed() {
		t.Attr(Attribute, "true")
	}
	t.Fatalf(format, args...)
}

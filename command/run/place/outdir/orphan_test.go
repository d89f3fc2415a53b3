package outdir

import (
	"os"
	"slices"
	"testing"
)

// TestEarlierAttemptsAfterRestore: the attempt that had moved an item was not found, and its retry committed an empty output.
func TestEarlierAttemptsAfterRestore(t *testing.T) {
	d := &Dir{}
	d.rescuer.tasks = t.TempDir()
	for _, dir := range []string{d.Attempt(7, 1), d.Attempt(7, 65538), d.Attempt(7, 131075), d.Attempt(77, 1)} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := d.earlierAttempts(7, 131075), []string{d.Attempt(7, 65538), d.Attempt(7, 1)}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

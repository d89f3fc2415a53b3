package containerd_test

import (
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
)

// TestConcurrencyLimit: a machine with more CPUs creates more containers concurrently.
func TestConcurrencyLimit(t *testing.T) {
	for cpus, want := range map[int]int{1: 3, 2: 6, 128: 384} {
		if got := containerd.ConcurrencyLimit(cpus); got != want {
			t.Errorf("%d CPUs: got concurrency %d, want %d", cpus, got, want)
		}
	}
}

package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// Task programs, built by TestMain.
var (
	ledgerTask string
	gatedTask  string // runs until it is released
)

// probeTimeout is short, because every request to a frozen agent takes this long.
const probeTimeout = 2 * time.Second

func TestMain(m *testing.M) {
	harness.Suite{
		Root: true, OwnNetwork: true, Containerd: true, ProbeTimeout: probeTimeout,
		Setup: func() error {
			ledgerTask, gatedTask = filepath.Join(harness.Dir, "ledger"), filepath.Join(harness.Dir, "gated")
			return errors.Join(harness.Build(ledgerTask, "./testdata/ledger"), harness.Build(gatedTask, "../testdata/gated"))
		},
		Teardown: func() error { return writeFigures(os.Stdout) },
	}.Main(m)
}

// parallel runs a test in parallel with the others, unless they check times.
func parallel(t *testing.T) {
	t.Helper()
	if !harness.Long {
		t.Parallel()
	}
}

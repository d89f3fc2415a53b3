package standing

import (
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

func TestMain(m *testing.M) { harness.Suite{Containerd: true}.Main(m) }

// Nearly every test writes inputs and a jobspec, and reads results.
var write, read, jobspec = harness.WriteFile, harness.ReadFile, jobtest.Jobspec

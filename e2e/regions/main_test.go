package regions

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Containerd: true, Tools: []string{"vde_switch", "wirefilter"},
		ProbeTimeout: 5 * time.Second}.Main(m)
}

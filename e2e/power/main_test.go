package power

import (
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Tools: []string{"mkfs.ext4", "mkfs.xfs", "mount", "umount"}}.Main(m)
}

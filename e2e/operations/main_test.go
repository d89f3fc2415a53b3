package operations

import (
	"fmt"
	"os"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, Setup: sweep, Teardown: func() error {
		if leaked := groups(os.Getpid()); len(leaked) > 0 {
			return fmt.Errorf("the tests did not remove the cgroups %v", leaked)
		}
		return nil
	}}.Main(m)
}

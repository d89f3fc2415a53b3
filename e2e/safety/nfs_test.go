//go:build vm

package safety

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/nfs"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func init() { suite.Tools = nil } // the virtual machine has neither Git nor SSH

// TestNFS: two machines take turns to run the commands of a history. The user's changes and the oracle are on the server.
func TestNFS(t *testing.T) {
	for seed := 1; seed <= harness.Scale(len(tasks), 10*len(tasks)); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			h, share := newHistory(t, seed), []nfs.Share{nfs.V3, nfs.V4}[seed%2]
			share.With(nfs.LongCache).Mount(t, filepath.Dir(h.dir))
			h.mkdir(h.dir)
			next, other := nfs.A, nfs.B
			h.onMachine = func(cmd *exec.Cmd) {
				t.Logf("on %s, with %s", next, share.Options)
				next.Enter(cmd, int(h.user))
				next, other = other, next
			}
			h.play()
		})
	}
}

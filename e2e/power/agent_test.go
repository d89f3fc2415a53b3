package power

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// agent is a server and client whose files are all on one disk.
type agent struct {
	*harness.Agent
	disk   *disk
	inputs string // a directory on another disk that jobs read
}

func newAgent(t testing.TB, d *disk) *agent {
	t.Helper()
	a := &agent{disk: d, inputs: harness.TempDir(t)}
	if err := os.Mkdir(a.writable(), 0o755); err != nil {
		t.Fatal(err)
	}
	unix.Sync() // the operator created it long ago
	roots := fmt.Sprintf("file_root %q {}\nfile_root %q { writable = true }", a.inputs, a.writable())
	a.Agent = harness.NewNetwork(t, harness.NextSubnet()).NewMachine("agent").NewAgent(harness.Config{
		Name: "a", DataDir: filepath.Join(d.dir, "data"),
		Body: "insecure = true\n" + harness.ServerBlock("retention { runs = 1000000 }") + harness.ClientBlock(`drivers = ["exec"]`, roots),
	})
	// The harness then leaves its crashes to powerOff.
	a.Prepare = func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, "GOTRACEBACK=none") }
	t.Cleanup(a.powerOff)
	return a
}

// writable is the directory below which jobs may publish.
func (a *agent) writable() string { return filepath.Join(a.disk.dir, "writable") }

// publishDir is the directory to which jobs publish. The agent creates it.
func (a *agent) publishDir() string { return filepath.Join(a.writable(), "published", "here") }

// powerOff kills all processes of the machine. The agent may have exited already, because its disk is gone. That may be by SIGBUS, since
// bbolt maps its files into memory. Any other crash is an error.
func (a *agent) powerOff() {
	a.Machine.KillAll()
	if p := a.Process(); p != nil {
		<-p.Exited()
		log := p.Log()
		crashed := strings.Contains(log, "panic: ") || strings.Contains(log, "fatal error: ")
		if crashed && !strings.Contains(log, "[signal SIGBUS") {
			a.T.Errorf("the agent has crashed:\n%s", p.Tail())
		}
	}
}

package statedir

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// lastFile describes the last local run. It is in runsDir.
const lastFile = "last"

// maxKeptBytes limits the data of the last run that is kept. It fits into the quota of a home directory, and is quick to copy.
const maxKeptBytes = 256 << 20

// Last is the user's last local run.
type Last struct {
	Run       sheaf.RunID
	Namespace string
	Address   string // of its agent, as long as that runs
	Dir       string // the name of its directory
	Submitted time.Time

	runs string
}

// AgentDir returns the data directory for the local agent.
func (d *Dir) AgentDir() string { return filepath.Join(d.Path, "agent") }

// agentArchive has the content of AgentDir until somebody reads it.
func (d *Dir) agentArchive() string { return d.AgentDir() + ".tar" }

// unpackAgentDir reports whether AgentDir exists afterwards.
func (d *Dir) unpackAgentDir() bool {
	if _, err := netfs.Stat(d.agentArchive()); err == nil {
		if os.MkdirAll(d.AgentDir(), 0o700) != nil || exec.Command("tar", "-xof", d.agentArchive(), "-C", d.AgentDir()).Run() != nil {
			return false
		}
		_ = os.Remove(d.agentArchive()) // otherwise it is unpacked again
	}
	_, err := os.Stat(d.AgentDir())
	return err == nil
}

// KeepAgentDir moves the data directory of a stopped agent to AgentDir, unless it exceeds maxKeptBytes. It ignores errors, after which
// the run's data counts as deleted.
func (d *Dir) KeepAgentDir(dir string) {
	if userfile.TreeSize(dir) > maxKeptBytes {
		return
	}
	if netfs.Has(d.Path) { // one file takes a fraction of the round trips
		if exec.Command("tar", "-cf", d.agentArchive(), "-C", dir, ".").Run() != nil {
			_ = os.Remove(d.agentArchive())
		}
		return
	}
	// Unlike a rename, mv works across file systems.
	if err := exec.Command("mv", dir, d.AgentDir()).Run(); err != nil {
		_ = rmtree.Tree(d.AgentDir())
	}
}

// SaveLast records that a run of the agent at address, whose data is in AgentDir, is the last one. It ignores errors, because they must not
// fail the run.
func (d *Dir) SaveLast(run sheaf.RunStub, address string) {
	runs := filepath.Dir(d.Path)
	previous := readLast(runs)
	name := filepath.Base(d.Path)
	if err := d.writeLast(Last{Run: run.ID, Namespace: run.Namespace, Address: address, Dir: name, Submitted: time.Now()}); err != nil {
		return
	}
	if previous != nil && previous.Dir != name && isTemporary(previous.Dir) {
		// This mostly waits for the disk, so it happens while the tasks run.
		d.removals.Go(func() { _ = remove(filepath.Join(runs, previous.Dir)) })
	}
}

func (d *Dir) writeLast(last Last) error {
	data, err := json.Marshal(last)
	if err != nil {
		return err
	}
	path := filepath.Join(d.Path, lastFile)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		return err
	}
	return os.Rename(path, filepath.Join(filepath.Dir(d.Path), lastFile))
}

func readLast(runs string) *Last {
	last := &Last{runs: runs}
	data, err := os.ReadFile(filepath.Join(runs, lastFile))
	if err != nil || json.Unmarshal(data, last) != nil {
		return nil
	}
	if !filepath.IsLocal(last.Dir) || last.Dir == "." {
		return nil
	}
	return last
}

// FindLast returns the last local run, or nil.
func FindLast() *Last {
	var newest *Last
	for _, root := range OwnRoots() {
		last := readLast(filepath.Join(root, runsDir))
		if last != nil && (newest == nil || last.Submitted.After(newest.Submitted)) {
			newest = last
		}
	}
	return newest
}

// Open locks the directory of the run.
func (l *Last) Open() (*Dir, error) {
	path := filepath.Join(l.runs, l.Dir)
	deleted := sheaf.NotFound.Errorf("the data of the local run %s has been deleted", l.Run).WithHint("run the command again")
	if _, err := os.Stat(path); err != nil {
		return nil, deleted
	}
	d, err := open(path, lockTimeout)
	if err == nil && !d.unpackAgentDir() {
		d.Close()
		return nil, deleted
	}
	return d, err
}

// Package client runs executions on this node. It registers with the region's servers, keeps one session with their leader,
// starts assigned executions as capacity allows, stores outputs and logs durably, and reports each result until the servers
// acknowledge it with a raft index. It decides nothing about a partition: the servers' log does.
//
// This package only wires those below it. DESIGN.md describes them.
package client

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/scratch"
	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/client/statedb"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Client is one node of a region.
type Client struct {
	versions source.VersionTable
	cfg      Config
	id       sheaf.NodeID
	dir      string        // the data directory
	tempDir  *scratch.Dir  // dir, if it is temporary
	copies   *scratch.Dir  // see localexec.Shell.SparesHome; may be nil
	disk     *durable.Disk // syncs the data directory, unless that is temporary
	state    *statedb.DB

	nodeSources []sheaf.NodeSource // advertised to the servers; set before the first session
	lastSession uint64             // 0 if the data directory had none

	recordMu        sync.Mutex // see recordSession
	recordedSession uint64

	nodes serve.Nodes
	ran   atomic.Bool

	running atomic.Pointer[components] // set while Run is running

	ready    chan struct{} // closed at the first welcome
	welcomed sync.Once
}

// New checks cfg, prepares the data directory and locks it: no other client can use it until Run has ended or
// [Client.Close] is called. It starts nothing.
func New(cfg Config) (*Client, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, dir: cfg.DataDir, disk: new(durable.Disk), ready: make(chan struct{})}
	if cfg.Unsynced {
		c.disk = durable.Temporary()
	}
	if c.dir == "" {
		if c.tempDir, err = scratch.New(); err != nil {
			return nil, err
		}
		c.dir, c.disk = c.tempDir.Path, durable.Temporary()
		if c.tempDir.InRAM {
			cfg.Logger.Warn("task data is stored in RAM: no usable directory on a disk; set TMPDIR to a directory on a disk",
				"directory", c.dir)
		}
	}
	if c.tempDir == nil && cfg.Shell != nil && cfg.Shell.SparesHome {
		c.copies = newCopiesDir(c.dir)
	}
	if err := c.open(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// open locks the data directory and reads the node's identity from it.
func (c *Client) open() error {
	for _, d := range []string{"", "drivers"} {
		if err := c.disk.MkdirAll(filepath.Join(c.dir, d), 0o711); err != nil {
			return fmt.Errorf("create the data directory: %w", err)
		}
	}
	if err := c.openState(); err != nil {
		return err
	}
	if err := c.loadLastSession(); err != nil {
		return err
	}
	c.versions.Path = filepath.Join(c.dir, "versions.bin")
	_ = os.Remove(filepath.Join(c.dir, "stamps.bin")) // a cache of 0.10.0
	if err := c.clearScratch(); err != nil {
		return err
	}
	if c.lastSession != 0 {
		if err := c.writeMarker(c.lastSession); err != nil && !uplink.IsNoSpace(err) { // see [handler.Registered]
			return fmt.Errorf("record the number of the session: %w", err)
		}
	}
	id, err := c.state.Value(nodeKey)
	if err != nil {
		return fmt.Errorf("read the node's identity: %w", err)
	}
	if id == "" {
		id = randomID()
		if c.cfg.Transient != nil {
			id = string(c.cfg.Transient.Node)
		}
		if err := c.state.SetValue(nodeKey, id); err != nil {
			return fmt.Errorf("store the node's identity: %w", err)
		}
	}
	c.id = sheaf.NodeID(id)
	return nil
}

func (c *Client) openState() (err error) {
	if c.tempDir != nil {
		c.state, err = statedb.OpenTemporary()
		return err
	}
	open := statedb.Open
	if c.cfg.Unsynced {
		open = statedb.OpenUnsynced
	}
	corruption, file, err := open(filepath.Join(c.dir, stateName))
	if corruption != nil {
		c.cfg.Logger.Warn("moved a corrupt state database aside; killing the executions of the previous process", "error", corruption)
	}
	if err != nil {
		return err
	}
	c.state = file
	return nil
}

// scratchDir is the directory for spools and the drivers' sockets.
func (c *Client) scratchDir() string { return filepath.Join(c.dir, "tmp") }

// clearScratch removes the files of a killed agent. The state database is open by now, so nobody else uses the
// directory.
func (c *Client) clearScratch() error {
	if err := os.MkdirAll(c.scratchDir(), 0o711); err != nil {
		return fmt.Errorf("create the directory of temporary files: %w", err)
	}
	entries, err := os.ReadDir(c.scratchDir()) // a full disk would not give the directory back
	for _, e := range entries {
		err = errors.Join(err, rmtree.Tree(filepath.Join(c.scratchDir(), e.Name())))
	}
	if err != nil {
		return fmt.Errorf("clear the directory of temporary files: %w", err)
	}
	return nil
}

// randomID returns 16 hexadecimal digits: short enough to read, and unique.
func randomID() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// Close unlocks the data directory of a client whose Run was never called. After Run it does nothing.
func (c *Client) Close() error {
	if c.ran.Load() {
		return nil
	}
	return c.release()
}

func (c *Client) release() error {
	var errs []error
	if c.state != nil {
		errs = append(errs, c.state.Close())
		c.state = nil
	}
	if c.tempDir != nil {
		errs = append(errs, c.tempDir.Remove())
	}
	if c.copies != nil {
		errs = append(errs, c.copies.Remove())
		c.copies = nil
	}
	return errors.Join(errs...)
}

// clearLeftovers deletes the temporary data of killed clients. Nothing waits for it: the next client continues.
func (c *Client) clearLeftovers() {
	if err := scratch.Clear(); err != nil {
		c.cfg.Logger.Warn("cannot delete the temporary data of an earlier client", "error", err)
	}
}

// Dir is the data directory.
func (c *Client) Dir() string { return c.dir }

// ID is the node's identity. It is stored in the data directory, or new if that is temporary.
func (c *Client) ID() sheaf.NodeID { return c.id }

// Cluster is the ID of the node's cluster, empty until the node has joined one. It is known until Run has
// ended.
func (c *Client) Cluster() string {
	id, err := c.state.Value(clusterKey)
	if err != nil {
		c.cfg.Logger.Warn("cannot read the cluster ID", "error", err)
	}
	return id
}

// Ready is closed once a leader has welcomed the node for the first time.
func (c *Client) Ready() <-chan struct{} { return c.ready }

// Nodes is the service through which servers and other clients read logs, records, files and previews. The agent registers it on
// its RPC listener; before and after Run every call returns Unavailable.
func (c *Client) Nodes() wire.NodesServer { return &c.nodes }

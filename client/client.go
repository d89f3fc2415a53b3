// Package client runs executions on this node. It registers with the region's servers, keeps one session with their leader,
// starts assigned executions as capacity allows, stores outputs and logs durably, and reports each result until the servers
// acknowledge it with a raft index. It decides nothing about a partition: the servers' log does.
//
// This package only wires those below it. DESIGN.md describes them.
package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/executor"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/fingerprint"
	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/scratch"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/client/statedb"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/apptainer"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Client is one node of a region.
type Client struct {
	cfg     Config
	id      sheaf.NodeID
	dir     string        // the data directory
	tempDir *scratch.Dir  // dir, if it is temporary
	disk    *durable.Disk // syncs the data directory, unless that is temporary
	state   *statedb.DB

	nodeSources []sheaf.NodeSource // advertised to the servers; set before the first session
	lastSession uint64             // as recorded in the data directory; 0 if it is not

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
	if err := c.clearScratch(); err != nil {
		return err
	}
	if c.lastSession != 0 {
		if err := c.writeMarker(); err != nil {
			return err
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
	if err := rmtree.Tree(c.scratchDir()); err != nil {
		return fmt.Errorf("clear the directory of temporary files: %w", err)
	}
	if err := os.Mkdir(c.scratchDir(), 0o711); err != nil {
		return fmt.Errorf("create the directory of temporary files: %w", err)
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

// Run runs the client until ctx is done, and is called once. Before it returns it hands its queue back to the leader, and kills
// exec and WASM tasks. Containers keep running, and the next Run on the same data directory re-attaches to them. An error is a
// failure of the node itself, such as a disk that fails to sync.
func (c *Client) Run(ctx context.Context) (err error) {
	if c.ran.Swap(true) {
		return sheaf.Internal.New("the client's Run was already called")
	}
	defer func() { err = errors.Join(err, c.release()) }()
	if c.tempDir != nil {
		go c.clearLeftovers()
	}
	if err := oomscore.MakeRoom(); err != nil {
		c.cfg.Logger.Warn("the kernel may kill the agent before its tasks when memory runs out", "error", err,
			"remedy", "start the agent with an OOM score of at most 500")
	}
	storeOptions := store.Options{Log: c.cfg.Logger, Disk: c.disk}
	if c.cfg.Shell != nil { // a shell drops no output
		storeOptions.Stdout, storeOptions.Stderr = 1<<50, 1<<50
	}
	st, err := store.Open(filepath.Join(c.dir, "store"), storeOptions)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	spaces, err := sandbox.OpenRoot(filepath.Join(c.dir, "work"))
	if err != nil {
		return err
	}
	isolation, err := c.isolation()
	if err != nil {
		return err
	}
	limits := c.enforceLimits(ctx)
	fp, err := fingerprint.Measure(fingerprint.Options{DataDir: c.dir, Override: c.cfg.Resources, Reserve: c.cfg.Reserve, Limits: limits,
		Extra: c.cfg.Attributes, Allocation: c.cfg.Allocation})
	if err != nil {
		return err
	}
	if shell := c.cfg.Shell; shell != nil {
		node := sheaf.Node{Resources: fp.Resources, Attributes: fp.Attributes}
		fp.Resources.CPU = node.CPUFor(sheaf.Resources{Cores: cmp.Or(shell.Cores, fingerprint.Cores())})
	}
	reader := c.deviceReader()
	inventory := reader.Read(ctx)
	peers := newPeers(c.cfg)
	defer peers.close()
	resultReader := &results.Reader{Node: c.id, Peer: peers.node, Stores: st.Run}
	throttle := &httpio.Throttle{}
	sources, fileCache, err := c.sources(resultReader, throttle, isolation.Users)
	if err != nil {
		return err
	}
	keys, environments := &datatoken.Keys{}, c.environments(fp.Attributes)
	shell := cmp.Or(c.cfg.Shell, &launcher.Shell{})
	e := executor.New(executor.Config{
		Node: sandbox.Node{NodeID: c.id, NodeName: c.cfg.Name, Region: c.cfg.Region, Datacenter: c.cfg.Datacenter,
			Attributes: fp.Attributes},
		Resources: fp.Resources, Slots: c.cfg.Slots, MaxConcurrent: c.cfg.MaxConcurrent, Devices: inventory,
		Drivers: driverpool.Config{
			Plugins: c.plugins(), InProcess: c.inProcessDrivers(), Sockets: c.sockets(),
			Dir: filepath.Join(c.dir, "drivers"), KeepIdle: c.cfg.KeepDrivers,
		},
		Link: uplink.Config{
			Node: c.id, CachedBytes: fileCache.BytesByOrigin, Paused: throttle.Paused,
			StopsOnFullDisk: c.cfg.Transient != nil || c.cfg.Unattended,
			FreeDisk:        func() { _, _ = fileCache.Shrink(math.MaxInt64) }, // the link notices if that was not enough
		},
		Dir: c.dir, TempDir: c.scratchDir(), Store: st, State: c.state, Spaces: spaces, Secrets: secret.NewFiles(string(c.id)),
		Environments: environments, SetupHost: c.setupHost(), Isolation: isolation,
		Sources: sources, Destinations: c.publishConfig(throttle), PrefetchBytes: c.cfg.CacheBytes / 4,
		Peer: peers.node, PeerAt: peers.atAddress, BeforeAttempt: shell.BeforeAttempt, OnLateOutput: shell.OnLateOutput,
		Transient: c.cfg.Transient != nil, SharedSignal: c.cfg.Transient.mayShareSignal(), Keys: keys, Logger: c.cfg.Logger,
	})
	h := &handler{Executor: e, client: c, fingerprint: fp, devices: inventory}
	s := session.New(session.Config{Servers: c.cfg.Discovery.Servers, Dial: c.cfg.dialServer, BootID: randomID(), Handler: h,
		Logger: c.cfg.Logger})
	e.Link.Attach(s)
	resultReader.Leader = s.Leader
	c.running.Store(&components{e, fileCache, st})
	defer c.running.Store(nil)

	c.nodes.Open(serve.Source{Store: st, Sources: sources, Dir: c.dir, TempDir: c.scratchDir(), Follow: e.Follow, Hold: e.Holder.Hold,
		Keys: keys, ReportMissing: e.Auditor.ReportMissing,
		FreeSpace: c.freeSpace, ReportMissingResult: e.Auditor.ReportMissingResult})
	defer c.nodes.Close()
	// The executor and the session outlive ctx until the queue is returned.
	interrupted := ctx.Done()
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, cancel)
	ready := make(chan struct{})
	var once sync.Once
	g.Go(func() error {
		defer stop()
		if c.cfg.Transient != nil {
			return c.runTransient(ctx, interrupted, e)
		}
		drain := selfDrain{c, s}
		drain.resume(running)
		select {
		case <-interrupted:
		case <-ctx.Done():
			return nil
		}
		select {
		case <-c.ready:
			drain.run(ctx)
			e.Link.ReturnQueue(ctx)
		default:
		}
		return nil
	})
	g.Go(func() error {
		return e.Run(ctx, func(drivers []sheaf.NodeDriver) {
			h.setDrivers(drivers)
			s.Renew() // before the first session may start, which has these drivers already
			once.Do(func() {
				c.warnExposed(drivers)
				close(ready)
			})
		})
	})
	g.Go(func() error {
		select {
		case <-ready:
			defer c.leave(ctx)
			return s.Run(ctx)
		case <-ctx.Done():
			return nil
		}
	})
	g.Go(func() error {
		reader.Watch(ctx, func(v *devices.Inventory) {
			c.cfg.Logger.Info("the node's devices have changed", "devices", v.Attributes()[sheaf.DevicesAttribute],
				"unhealthy", v.Attributes()[sheaf.UnhealthyDevicesAttribute])
			e.SetDevices(v)
			h.setDevices(v)
			s.Renew()
		})
		return nil
	})
	gc := c.newDiskGC(st, fileCache, environments, e)
	g.Go(func() error {
		_ = gc.Run(ctx) // ends only with ctx
		return nil
	})
	g.Go(func() error {
		runFailedOutputGC(ctx, st, c.cfg.Logger)
		return nil
	})
	return g.Wait()
}

// inProcessDrivers returns the constructors of the drivers that run in this process.
func (c *Client) inProcessDrivers() map[string]func() drivers.Driver {
	constructors := map[string]func() drivers.Driver{}
	for _, d := range c.cfg.Drivers {
		if d.InProcess {
			constructors[d.Name] = func() drivers.Driver {
				e := exec.New()
				var driver drivers.Driver = e
				if d.Name == apptainer.Name {
					a := apptainer.New()
					a.CacheDir, e, driver = c.cfg.ImageDir, a.Driver, a
				}
				e.Local, e.Guard = &exec.Local{Shell: c.cfg.Shell}, d.Command[0]
				if c.tempDir != nil { // the temporary files of tasks belong on the same disk
					e.TempDir = filepath.Dir(c.dir)
				}
				return driver
			}
		}
	}
	return constructors
}

// sockets returns the sockets that drivers need, by driver.
func (c *Client) sockets() map[string]string {
	needed := map[string]string{}
	for _, d := range c.cfg.Drivers {
		needed[d.Name] = d.Socket
	}
	return needed
}

// plugins lists the processes of the configured drivers.
func (c *Client) plugins() []plugin.Config {
	var list []plugin.Config
	for _, d := range c.cfg.Drivers {
		env := slices.Clone(d.Env)
		if c.tempDir != nil { // the temporary files of tasks belong on the same disk
			env = append(env, "TMPDIR="+filepath.Dir(c.dir))
		}
		if d.Options != nil {
			env = append(env, plugin.Setting(d.Options))
		}
		if slices.Equal(d.Command[1:], []string{"plugin", "exec"}) { // its tasks run again elsewhere before a later client ends them
			d.Command = append(slices.Clip(d.Command), exec.GuardName)
		}
		list = append(list, plugin.Config{Name: d.Name, Command: d.Command, Env: env, SocketDir: c.scratchDir(), Checksum: d.Checksum,
			MTLS: d.Checksum != nil, Log: c.cfg.Logger})
	}
	return list
}

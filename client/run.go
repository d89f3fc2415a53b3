package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path/filepath"
	"sync"

	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/client/swarm"
	"github.com/sheaf-run/agent/data/cache"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/client/executor"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/fingerprint"
	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/sheaf"
)

// components are the parts of a running client.
type components struct {
	store        *store.Store
	links        *stored.Links
	cache        *cache.Cache
	space        *diskgc.Space
	shortages    chan int64
	environments *setup.Store
	devices      *devices.Reader
	peers        *peers
	executor     *executor.Executor
	handler      *handler
	session      *session.Session
	source       serve.Source // what other nodes read from this one
}

// Run runs the client until ctx is done, and is called once. Before it returns it hands its queue back to the leader, and kills
// exec and WASM tasks. Containers keep running, and the next Run on the same data directory re-attaches to them. An error is a
// failure of the node itself, such as a disk that fails to sync.
func (c *Client) Run(ctx context.Context) (err error) {
	if c.ran.Swap(true) {
		return sheaf.Internal.New("the client's Run was already called")
	}
	defer func() { err = errors.Join(err, c.release()) }()
	if c.tempDir != nil || c.copies != nil {
		go c.clearLeftovers()
	}
	if err := oomscore.MakeRoom(); err != nil {
		c.cfg.Logger.Warn("the kernel may kill the agent before its tasks when memory runs out", "error", err,
			"remedy", "start the agent with an OOM score of at most 500")
	}
	st, err := c.openStore()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	parts := &components{store: st, peers: newPeers(c.cfg), shortages: make(chan int64, 1)}
	defer parts.peers.close()
	if err := c.assemble(ctx, parts); err != nil {
		return err
	}
	c.running.Store(parts)
	defer c.running.Store(nil)
	c.nodes.Open(parts.source)
	defer c.nodes.Close()
	return c.runLoops(ctx, parts)
}

func (c *Client) openStore() (*store.Store, error) {
	options := store.Options{Log: c.cfg.Logger, Disk: c.disk, OpenObject: c.publishConfig(&httpio.Throttle{}).OpenObject}
	if c.cfg.Shell != nil { // like a shell, keep all output
		options.Stdout, options.Stderr = 1<<50, 1<<50
	}
	return store.Open(filepath.Join(c.dir, "store"), options)
}

// measure returns the node's resources and attributes. A local run gets the cores that its command has asked for.
func (c *Client) measure(ctx context.Context) (fingerprint.Fingerprint, error) {
	fp, err := fingerprint.Measure(fingerprint.Options{
		DataDir:    c.largestDir(),
		Override:   c.cfg.Resources,
		Reserve:    c.cfg.Reserve,
		Limits:     c.enforceLimits(ctx),
		Extra:      c.cfg.Attributes,
		Allocation: c.cfg.Allocation,
	})
	if err == nil && c.cfg.Shell != nil {
		node := sheaf.Node{Resources: fp.Resources, Attributes: fp.Attributes}
		fp.Resources.CPU = node.CPUFor(sheaf.Resources{Cores: cmp.Or(c.cfg.Shell.Cores, fingerprint.Cores())})
	}
	return fp, err
}

// assemble creates the remaining components, and connects them. It starts nothing.
func (c *Client) assemble(ctx context.Context, p *components) error {
	spaces, err := sandbox.OpenRoot(filepath.Join(c.dir, "work"))
	if err != nil {
		return err
	}
	spaces.WorkerDirs = c.cfg.WorkerDirs
	if c.copies != nil {
		spaces.Copies = c.copies.Path
	}
	isolation, err := c.isolation()
	if err != nil {
		return err
	}
	fp, err := c.measure(ctx)
	if err != nil {
		return err
	}
	p.devices = c.deviceReader()
	inventory := p.devices.Read(ctx)
	files := &stored.Files{Run: p.store.Run}
	p.links = &stored.Links{Store: p.store}
	resultReader := &results.Reader{Node: c.id, Peer: p.peers.node, Files: files, Logger: c.cfg.Logger}
	swarmPeer := &swarm.Peer{}
	if c.cfg.Transient == nil { // others cannot reach a transient client
		resultReader.Swarm = swarmPeer
	}
	throttle := &httpio.Throttle{}
	sources, fileCache, err := c.sources(resultReader, throttle, isolation.Users)
	if err != nil {
		return err
	}
	p.cache = fileCache
	p.space = c.newSpace(p)
	fileCache.AfterEviction = swarmPeer.WithdrawDeleted
	if c.cfg.CacheDir == "" {
		fileCache.BeforeFetch = p.space.Make
	}
	p.environments = c.environments(fp.Attributes)
	keys := &datatoken.Keys{}
	shell := cmp.Or(c.cfg.Shell, &localexec.Shell{})
	p.executor = executor.New(executor.Config{
		Node: sandbox.Node{
			NodeID:     c.id,
			NodeName:   c.cfg.Name,
			Region:     c.cfg.Region,
			Datacenter: c.cfg.Datacenter,
			Attributes: fp.Attributes,
		},
		Resources:       fp.Resources,
		Slots:           c.cfg.Slots,
		MaxConcurrent:   c.cfg.MaxConcurrent,
		EnforceDefaults: c.cfg.EnforceDefaults,
		HasShell:        c.cfg.Shell != nil,
		IsTemporary:     c.isTemporary(),
		IsLocal:         c.cfg.KeepDrivers,
		Devices:         inventory,
		Drivers:         c.driverPoolConfig(),
		Link: uplink.Config{
			Node:            c.id,
			CachedBytes:     fileCache.BytesByOrigin,
			WasReached:      c.nodes.WasReached,
			Paused:          throttle.Paused,
			StopsOnFullDisk: c.cfg.Transient != nil || c.cfg.StopsOnFullDisk,
			FreeDisk:        func() { c.reclaim(p, math.MaxInt64, true) }, // the link notices if that was not enough
		},
		Dir:           c.dir,
		TempDir:       c.scratchDir(),
		Store:         p.store,
		Files:         files,
		State:         c.state,
		Spaces:        spaces,
		Space:         p.space,
		Secrets:       c.secretFiles(),
		Environments:  p.environments,
		SetupHost:     c.setupHost(),
		Isolation:     isolation,
		Sources:       sources,
		Cache:         fileCache,
		CacheBytes:    c.cfg.CacheBytes,
		Destinations:  c.publishConfig(throttle),
		PrefetchBytes: c.cfg.CacheBytes / 4,
		Peer:          p.peers.node,
		PeerAt:        p.peers.atAddress,
		Room:          func(isRepair bool) (int64, string) { return c.roomForCopies(p, isRepair) },
		BeforeAttempt: shell.BeforeAttempt,
		StartInterval: shell.StartInterval,
		OnLateOutput:  shell.OnLateOutput,
		Transient:     c.cfg.Transient != nil,
		SharedSignal:  c.cfg.Transient.mayShareSignal(),
		Keys:          keys,
		Logger:        c.cfg.Logger,
	})
	p.handler = &handler{Executor: p.executor, client: c, fingerprint: fp, devices: inventory, disk: fp.Resources.Disk}
	p.session = session.New(session.Config{
		Servers: c.cfg.Discovery.Servers,
		Dial:    c.cfg.dialServer,
		BootID:  randomID(),
		Handler: p.handler,
		Logger:  c.cfg.Logger,
	})
	p.executor.Link.Attach(p.session)
	resultReader.Leader, p.peers.leader = p.session.Leader, p.session.LeaderAddress
	files.Report, resultReader.ReportResult = p.executor.Auditor.ReportMissing, p.executor.Auditor.ReportMissingResult
	p.source = serve.Source{
		Files:               files,
		Node:                c.id,
		Store:               p.store,
		Sources:             sources,
		Dir:                 c.dir,
		TempDir:             c.scratchDir(),
		Follow:              p.executor.Follow,
		Hold:                p.executor.Holder.Hold,
		OnPlaced:            p.executor.Placed,
		Keys:                keys,
		FreeSpace:           c.freeSpace,
		Swarm:               swarmPeer,
		Results:             resultReader,
		Destinations:        c.publishConfig(throttle),
		ReportMissing:       p.executor.Auditor.ReportMissing,
		ReportMissingResult: p.executor.Auditor.ReportMissingResult,
		FindMissing:         p.executor.Auditor.FindMissing,
	}
	return nil
}

// runLoops runs the components until one fails, or until interrupt is done and the client has shut down. The executor and the session
// outlive interrupt, because returning the queue needs them.
func (c *Client) runLoops(interrupt context.Context, p *components) error {
	ctx, stop := context.WithCancel(context.WithoutCancel(interrupt))
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer stop()
		if c.cfg.Transient != nil {
			return c.runTransient(ctx, interrupt.Done(), p.executor)
		}
		c.runLasting(ctx, interrupt, p)
		return nil
	})

	// The first session starts only when the drivers are known, because it registers them.
	driversKnown := make(chan struct{})
	var once sync.Once
	g.Go(func() error {
		return p.executor.Run(ctx, func(drivers []sheaf.NodeDriver) {
			p.handler.setDrivers(drivers)
			p.session.Renew()
			once.Do(func() {
				c.warnExposed(drivers)
				close(driversKnown)
			})
		})
	})
	g.Go(func() error {
		select {
		case <-driversKnown:
			defer c.leave(ctx)
			return p.session.Run(ctx)
		case <-ctx.Done():
			return nil
		}
	})
	g.Go(func() error {
		c.watchDevices(ctx, p)
		return nil
	})
	g.Go(func() error {
		_ = c.newDiskGC(p).Run(ctx) // it ends only with ctx
		return nil
	})
	g.Go(func() error {
		c.watchSpace(ctx, p)
		return nil
	})
	g.Go(func() error {
		runFailedOutputGC(ctx, p.store, c.cfg.Logger)
		return nil
	})
	return g.Wait()
}

// runLasting returns when a lasting client may stop: after interrupt, once it has drained itself and returned its queue.
func (c *Client) runLasting(ctx, interrupt context.Context, p *components) {
	running, cancel := context.WithCancel(interrupt)
	defer cancel()
	context.AfterFunc(ctx, cancel)
	drain := selfDrain{c, p.session}
	drain.resume(running)
	<-running.Done()
	if ctx.Err() != nil {
		return
	}
	select {
	case <-c.ready:
		drain.run(ctx)
		p.executor.Link.ReturnQueue(ctx)
	default: // no leader has welcomed it, so it has no work
	}
}

// watchDevices registers the node again whenever its devices change.
func (c *Client) watchDevices(ctx context.Context, p *components) {
	p.devices.Watch(ctx, func(v *devices.Inventory) {
		c.cfg.Logger.Info("the node's devices have changed", "devices", v.Attributes()[sheaf.DevicesAttribute],
			"unhealthy", v.Attributes()[sheaf.UnhealthyDevicesAttribute])
		p.executor.SetDevices(v)
		p.handler.setDevices(v)
		p.session.Renew()
	})
}

// isTemporary reports whether the executions end with this process.
func (c *Client) isTemporary() bool { return c.cfg.KeepDrivers || c.cfg.Transient != nil }

func (c *Client) secretFiles() *secret.Files {
	files := secret.NewFiles(string(c.id))
	files.IsTemporary = c.isTemporary()
	return files
}

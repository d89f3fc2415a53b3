// Package agent assembles one process: it reads the configuration, opens the listeners, joins the gossip pool, and runs a server,
// a client, or both behind one RPC port and one HTTP port. Components start in dependency order and stop in reverse order.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/agent/monitor"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/engine"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

// Options are set by the command that starts the agent, in addition to the configuration.
type Options struct {
	Version string
	Dev     bool
	Open    bool // in dev mode: everyone who reaches the ports may use and join the agent
	Clients int  // in dev mode: the number of clients; default 1
	Logger  *slog.Logger
	// Job is the only job that the agent will run, if not nil: the agent starts no other drivers than the job's, and keeps their
	// processes for it. The client runs at most as many concurrent executions as the job's parallelism allows.
	Job *sheaf.Job
	// MoreJobs are the other jobs of Job's pipeline. The servers then enforce the parallelism of each.
	MoreJobs []*sheaf.Job
	// Shell, if set, makes the exec tasks of Job behave like commands of the caller's shell.
	Shell *localexec.Shell
	// Engine, if set, starts the containers of Job.
	Engine *engine.Engine
	// Grants has what the command of Job allows it.
	Grants
	// ServerDir is where the server of an agent without a data directory keeps its state. If empty, that is in memory.
	ServerDir string
	// ClientDir is where the first client of such an agent keeps its data. If empty, that is in a temporary directory.
	ClientDir string
}

// Grants are what a user gives to the jobs of a temporary agent.
type Grants struct {
	// Secrets replaces the stored values of secrets, by name.
	Secrets map[string][]byte
	// Publishes lets the client write to buckets with the user's credentials. The agent runs only the user's own jobs.
	Publishes bool
	// ProjectDir is that of the jobspec, or "" for the working directory. Links in inputs may lead into its hidden directories.
	ProjectDir string
	// ResultDirs are the absolute paths of the directories that have only results of this command. Inputs leave them out.
	ResultDirs []string
}

// Agent is one process of a cluster.
type Agent struct {
	endStart     func() error // see [membership.Dir.BeginStart]
	findsAddress bool         // see [Config.findsAddress]

	conf Config
	opts Options
	log  *slog.Logger

	monitor *monitor.Log // lets API callers follow log
	audit   *audit.Log   // nil without one

	httpListener net.Listener
	rpcListener  net.Listener
	mux          *wire.Mux
	keys         *pki.Keys    // nil without TLS
	private      *pki.Private // issued keys; nil unless the agent is private
	dialer       wire.Dialer
	gossip       *gossip.Pool
	grpc         *grpc.Server
	server       *server.Server         // nil if this agent is not a server
	federation   *federation.Federation // nil without a federation block
	sockets      federation.Sockets     // of federation
	trust        *pki.Trust             // of federation; nil without TLS
	clients      []clientNode
	extraClients []*extraClient // dev mode: clients after the first, each with its own listener
	http         *http.Server
	registry     *prometheus.Registry
	diskUsage    *diskUsage // nil without a data directory
	started      time.Time

	ready        chan struct{}
	readyOnce    sync.Once
	bootstrapped chan struct{} // closed once a new cluster has its first tokens
	left         chan struct{} // closed when this agent has left its cluster and must stop
	leftOnce     sync.Once
}

// New opens the listeners and builds the components; nothing runs before Run. If New fails, it leaves nothing open.
func New(conf Config, opts Options) (_ *Agent, err error) {
	endStart, findsAddress := membership.Dir(conf.DataDir).BeginStart(), conf.findsAddress()
	if conf, err = conf.Finalize(); err != nil {
		return nil, err
	}
	if err := checkDataDir(conf.DataDir); err != nil {
		return nil, err
	}
	a := &Agent{conf: conf, opts: opts, started: time.Now(), ready: make(chan struct{}), left: make(chan struct{}),
		bootstrapped: make(chan struct{}), registry: prometheus.NewRegistry(), endStart: endStart, findsAddress: findsAddress}
	a.monitor = monitor.New(opts.Logger.Handler())
	a.log = slog.New(a.monitor)
	for _, warning := range conf.warnings {
		a.log.Warn("check the configuration", "warning", warning)
	}
	a.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		agentCollector{a})
	if conf.DataDir != "" {
		a.diskUsage = newDiskUsage(conf.DataDir, a.log)
	}
	defer func() {
		if err != nil {
			a.closeListeners()
		}
	}()
	if err := a.setupTLS(); err != nil {
		return nil, err
	}
	if err := a.openAudit(); err != nil {
		return nil, err
	}
	if a.httpListener, err = a.listen("http", conf.Ports.HTTP); err != nil {
		return nil, err
	}
	if a.rpcListener, err = a.listen("rpc", conf.Ports.RPC); err != nil {
		return nil, err
	}
	if err := a.checkGossipPort(); err != nil {
		return nil, err
	}
	a.mux = a.newMux(a.rpcListener, a.keys)
	a.grpc = newGRPC()
	if err := a.buildComponents(); err != nil {
		return nil, err
	}
	return a, nil
}

// listen opens a port. If the port is taken, the error names it and the option that selects another.
func (a *Agent) listen(what string, port int) (net.Listener, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(a.conf.Bind, strconv.Itoa(port)))
	if errors.Is(err, syscall.EADDRINUSE) {
		remedy := fmt.Sprintf("set another port in the configuration: ports { %s = … }", what)
		if a.opts.Dev {
			remedy = fmt.Sprintf("set another port with -%s-port; 0 picks a free one", what)
		}
		return nil, sheaf.Unavailable.Errorf("port %d for %s is already in use", port, what).WithField("ports." + what).
			WithHint("stop the other program, or " + remedy)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for %s: %w", what, err)
	}
	return l, nil
}

// checkGossipPort checks that the gossip port is free, because gossip opens it only after everything else is running.
func (a *Agent) checkGossipPort() error {
	l, err := a.listen("gossip", a.conf.Ports.Gossip)
	if err != nil {
		return err
	}
	return l.Close()
}

// advertised returns the address that others dial to reach a listener.
func (a *Agent) advertised(l net.Listener) string {
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		panic("a TCP listener's address has no port: " + l.Addr().String())
	}
	return net.JoinHostPort(a.conf.Advertise, port)
}

// buildComponents creates gossip, server, clients and the HTTP API, in this order: each depends on the ones before it.
func (a *Agent) buildComponents() error {
	rpc := a.advertised(a.rpcListener)
	self := gossip.Member{Name: a.conf.Name, Region: a.conf.Region, Address: rpc, HTTP: a.advertised(a.httpListener),
		HTTPS: a.conf.TLS.https(), Version: a.opts.Version}
	if a.conf.Server.Enabled {
		id, err := serverID(a.conf)
		if err != nil {
			return err
		}
		self.Server, self.Expect = id, a.conf.bootstrapExpect()
		if a.conf.Federation != nil {
			self.Federation = a.conf.Federation.Name
		}
	}
	gossipConfig, err := a.gossipConfig(self)
	if err != nil {
		return err
	}
	if a.gossip, err = gossip.New(gossipConfig); err != nil {
		return err
	}
	wire.RegisterAgentsServer(a.grpc, agentsServer{pool: a.gossip})
	if a.conf.Server.Enabled {
		conf, err := a.serverConfig()
		if err != nil {
			return err
		}
		conf.ID, conf.Address, conf.Raft, conf.Gossip = self.Server, rpc, a.mux.Raft(), a.gossip
		if a.server, err = server.New(conf); err != nil {
			return err
		}
		a.server.Register(a.grpc)
		a.registry.MustRegister(a.server.Metrics(), stateCollector{progressSource{a.server}}, libraryMetrics())
		if err := a.buildFederation(); err != nil {
			return err
		}
	}
	if a.conf.Client.Enabled {
		if err := a.buildClients(rpc); err != nil {
			return err
		}
	}
	a.http, err = a.buildHTTP()
	return err
}

func (a *Agent) gossipConfig(self gossip.Member) (gossip.Config, error) {
	key, keyringFile, err := a.gossipKeys()
	port := strconv.Itoa(a.conf.Ports.Gossip)
	return gossip.Config{
		Self: self, Bind: net.JoinHostPort(a.conf.Bind, port), Advertise: net.JoinHostPort(a.conf.Advertise, port), Join: a.conf.Join,
		Key: key, KeyringFile: keyringFile, Logger: a.log.With("part", "gossip"),
	}, err
}

// serverConfig returns the settings of the server, without its identity and its connections.
func (a *Agent) serverConfig() (server.Config, error) {
	heartbeat, heartbeatErr := a.conf.Server.Heartbeat.heartbeat()
	retention, retentionErr := a.conf.Server.Retention.retention()
	receivers, receiversErr := a.conf.Server.Notify.hosts()
	keys, keysErr := a.secretKeys()
	signing, signingErr := a.conf.signing()
	return server.Config{
		Heartbeat: heartbeat, Retention: retention, Notify: receivers, Region: a.conf.Region, Expect: a.conf.bootstrapExpect(),
		DataDir: cmp.Or(dataPath(a.conf.DataDir, "server"), a.opts.ServerDir), Temporary: a.conf.DataDir == "",
		Dialer: a.dialer, Logger: a.log.With("part", "server"), Signing: signing,
		Keys: keys, AuditJoin: a.auditJoin, MaxLevel: a.conf.Server.MaxLevel, ACL: a.conf.ACL != nil && a.conf.ACL.Enabled,
	}, cmp.Or(heartbeatErr, retentionErr, receiversErr, keysErr, signingErr)
}

// progressSource provides the leader's measurements of a run to the metrics.
type progressSource struct{ *server.Server }

func (m progressSource) RunProgress(run sheaf.RunID) (running int, rate float64) {
	p := m.Progress(run)
	return p.Running.Len(), p.Rate
}

func (a *Agent) buildHTTP() (*http.Server, error) {
	limits, err := a.conf.HTTP.limits()
	if err != nil {
		return nil, err
	}
	conf := httpapi.Config{
		Gossip: a.gossip, Self: a.self, Health: a.health, Parse: a.parseJobs, ReadJob: a.readJob, Metrics: a.registry,
		Logger: a.log.With("part", "http"), Keyring: a.keyring, Leave: a.leave, Settings: a.conf.Show, LeaderTLS: a.dialer.ServerTLS(),
		AgentTLS: a.dialer.AgentTLS, HTTPS: a.conf.TLS.https(),
		Log: a.monitor, Limits: limits, Hosts: a.hosts(),
		ACL: a.conf.ACL != nil && a.conf.ACL.Enabled, Server: a.server,
	}
	if conf.Providers, err = a.conf.signInProviders(); err != nil {
		return nil, err
	}
	if a.servesOnlyOwner() {
		conf.Admit = a.checkOwner
	}
	if a.federation != nil {
		conf.Regions = a.federation
	}
	if a.audit != nil {
		conf.Audit = a.audit.Write
	}
	httpAPI := httpapi.New(conf)
	a.serveRegions(httpAPI)
	a.httpListener = httpAPI.Limit(a.httpListener)
	s := httpAPI.HTTPServer()
	s.TLSConfig = a.httpTLSConfig()
	return s, nil
}

// dataPath returns a subdirectory of the data directory, or "" without a data directory.
func dataPath(dataDir, name string) string {
	if dataDir == "" {
		return ""
	}
	return filepath.Join(dataDir, name)
}

// HTTPAddress returns the URL of the API.
func (a *Agent) HTTPAddress() string {
	scheme := "http://"
	if a.conf.TLS.https() {
		scheme = "https://"
	}
	return scheme + a.advertised(a.httpListener)
}

// Ready is closed once the agent accepts jobs and, if it is a client, can run them.
func (a *Agent) Ready() <-chan struct{} { return a.ready }

// Run runs the agent until ctx ends or a component fails permanently. The API stops first, so that it accepts no work that cannot
// be done; then the clients, while their server still takes results; then the server; gossip and the listeners last.
func (a *Agent) Run(ctx context.Context) error {
	defer a.closeListeners()
	stages := []func(context.Context) error{
		a.runListeners, // stops last
		a.runServer,
		a.runClients,
		a.runAPI, // stops first
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		select {
		case <-a.left:
			stop()
		case <-ctx.Done():
		}
	}()
	return runStages(ctx, stages)
}

// leave removes a server from its cluster and then stops this agent as a signal would. A client has nothing to hand
// over: the servers place its work again when it is gone.
func (a *Agent) leave(ctx context.Context) error {
	if a.server != nil {
		if err := a.server.Leave(ctx); err != nil {
			return err
		}
	}
	a.leftOnce.Do(func() { close(a.left) })
	return nil
}

// runStages starts the stages in order and stops them in reverse order: each stage's context ends when all later stages
// have returned.
func runStages(ctx context.Context, stages []func(context.Context) error) error {
	failed, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var errs []error
	var mu sync.Mutex
	laterStopped := failed.Done() // closed when the later stages have returned
	var wg sync.WaitGroup
	for i := len(stages) - 1; i >= 0; i-- {
		stage, previous, done := stages[i], laterStopped, make(chan struct{})
		laterStopped = done
		wg.Go(func() {
			defer close(done)
			stageCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
			defer stop()
			go func() {
				select {
				case <-previous:
					stop()
				case <-stageCtx.Done():
				}
			}()
			if err := stage(stageCtx); err != nil && stageCtx.Err() == nil {
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
				fail(err)
			}
			<-previous
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (a *Agent) runListeners(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.mux.Run(ctx) })
	g.Go(func() error { return a.gossip.Run(ctx) })
	g.Go(func() error { return a.reloadKeysLoop(ctx) })
	if a.diskUsage != nil {
		g.Go(func() error { return a.diskUsage.Run(ctx) })
	}
	calls := a.admitMembers(ctx, g)
	g.Go(func() error { return serveGRPC(ctx, a.grpc, calls) })
	if a.server != nil {
		g.Go(func() error { a.server.AcceptTransient(ctx, a.mux.Transient()); return nil })
	} else {
		a.mux.Transient().Close()
	}
	for _, s := range a.extraClients {
		s.mux.Transient().Close()
		s.mux.Join().Close()
		g.Go(func() error { return s.mux.Run(ctx) })
		g.Go(func() error { return serveGRPC(ctx, s.grpc, s.mux.GRPC()) })
	}
	return g.Wait()
}

func (a *Agent) runServer(ctx context.Context) error {
	if a.server == nil {
		<-ctx.Done()
		return nil
	}
	return a.server.Run(ctx)
}

func (a *Agent) runClients(ctx context.Context) error {
	if a.opts.Job != nil && a.server != nil { // it leads within milliseconds, and a client that comes too early backs off for longer
		select {
		case <-a.server.Ready():
		case <-ctx.Done():
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, c := range a.clients {
		g.Go(func() error { return c.Run(ctx) })
	}
	g.Go(func() error { return a.announceReady(ctx) })
	return g.Wait()
}

// shutdownGrace is how long replies in progress may take once the agent stops; blocking reads and followed logs are
// then cut off.
const shutdownGrace = 500 * time.Millisecond

// runAPI serves the API, to other regions also over the federation port.
func (a *Agent) runAPI(ctx context.Context) error {
	if err := a.bootstrapMembers(ctx); err != nil || ctx.Err() != nil { // before anybody else can take the first token
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	if a.conf.Cluster != nil {
		g.Go(func() error { a.stayMember(ctx); return nil })
	}
	if a.findsAddress {
		g.Go(func() error { return a.watchAddress(ctx) })
	}
	g.Go(func() error { return a.runHTTP(ctx) })
	g.Go(func() error { return a.runFederation(ctx) })
	return g.Wait()
}

func (a *Agent) runHTTP(ctx context.Context) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
		defer cancel()
		if a.http.Shutdown(grace) != nil {
			_ = a.http.Close()
		}
	}()
	serve := a.http.Serve
	if a.http.TLSConfig != nil {
		serve = func(l net.Listener) error { return a.http.ServeTLS(l, "", "") }
	}
	if err := serve(a.httpListener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP: %w", err)
	}
	<-stopped
	return nil
}

func (a *Agent) closeListeners() {
	for _, l := range []net.Listener{a.httpListener, a.rpcListener} {
		if l != nil {
			_ = l.Close()
		}
	}
	for _, s := range a.extraClients {
		_ = s.listener.Close()
	}
	_ = a.sockets.Close()
	if a.audit != nil {
		_ = a.audit.Close()
	}
}

func (a *Agent) self() api.Self {
	s := api.Self{
		Version: a.opts.Version, Region: a.conf.Region, Datacenter: a.conf.Datacenter, Name: a.conf.Name,
		Server: a.server != nil, Client: len(a.clients) > 0, Dev: a.opts.Dev, Started: a.started,
	}
	if len(a.clients) > 0 {
		s.NodeID = a.clients[0].ID()
	}
	return s
}

// serverID returns the server's identity among the servers. It is kept in the data directory, so that a restarted
// server is the same one.
func serverID(conf Config) (string, error) {
	if conf.DataDir == "" {
		return conf.Name, nil
	}
	dir := filepath.Join(conf.DataDir, "server")
	path := filepath.Join(dir, "id")
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("read the server's identity: %w", err)
	}
	if id := string(b); strings.Trim(id, "\x00") != "" {
		return id, nil
	}
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("create the data directory: %w", err)
	}
	// Versions up to 0.2.0 do not sync the file, so a power failure may have emptied it. The raft directory repeats the ID.
	id := cmp.Or(consensus.StoredID(dir), string(api.NewRunID(conf.Name)))
	if err := durable.WriteFile(path, []byte(id)); err != nil {
		return "", fmt.Errorf("write the server's identity: %w", err)
	}
	return id, nil
}

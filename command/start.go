package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/admin/cluster"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
)

func agentDev(e *env) *cobra.Command {
	var dataDir, level, profile string
	var clients int
	var acls, open bool
	ports := agent.Ports{}
	c := newCommand("dev", "Run a server and clients in one process for development",
		"Runs a server and clients in one process on loopback. Every driver is enabled and jobs can read every file,\n"+
			"so it serves only you and root. Others need tokens (-acl), or -open, which lets everyone on this machine run\n"+
			"programs as you. Without -data-dir, it keeps no data.",
		func(c *cobra.Command, _ []string) error {
			if clients < 1 || clients > 100 {
				return exit.Usagef("-clients %d: must be 1 to 100", clients)
			}
			if dataDir != "" {
				var err error
				if dataDir, err = hostpath.Abs(dataDir); err != nil {
					return exit.Usagef("-data-dir %q: %v", dataDir, err)
				}
			}
			conf := agent.DevConfig(dataDir, ports)
			conf.LogLevel = level
			if acls {
				conf.ACL = &agent.ACLConfig{Enabled: true}
			}
			opts := agent.Options{Dev: true, Open: open, Clients: clients}
			if dataDir == "" {
				// The server uses a disk even so. In memory, the log, the manifests and a snapshot would each hold a large table twice.
				dir, remove, err := agent.TempDir()
				if err != nil {
					return fmt.Errorf("create the server's directory: %w", err)
				}
				defer func() { _ = remove() }() // otherwise the next agent removes it
				opts.ServerDir = dir
			}
			return withCPUProfile(c.Context(), profile, func(ctx context.Context) error {
				return runAgent(ctx, e, conf, opts)
			})
		})
	c.Flags().StringVar(&dataDir, "data-dir", "", "keep the state in this `DIR` across restarts; default: a temporary one")
	c.Flags().BoolVar(&acls, "acl", false, "require tokens; agent acl bootstrap creates the first one")
	c.Flags().BoolVar(&open, "open", false, "let every user of this machine use this agent, and other agents join it")
	c.Flags().IntVar(&clients, "clients", 1, "number of clients")
	c.Flags().StringVar(&level, "log-level", "warn", "log records of this `LEVEL` and above: debug, info, warn or error")
	bindPortFlags(c, &ports)
	bindProfileFlag(c.Flags(), &profile)
	return c
}

func bindPortFlags(c *cobra.Command, p *agent.Ports) {
	c.Flags().IntVar(&p.HTTP, "http-port", agent.DefaultHTTPPort, "port of the HTTP API; 0 picks a free one")
	c.Flags().IntVar(&p.RPC, "rpc-port", agent.DefaultRPCPort, "port of RPC and raft; 0 picks a free one")
	c.Flags().IntVar(&p.Gossip, "gossip-port", agent.DefaultGossipPort, "port of gossip; 0 picks a free one")
}

func agentStart(e *env) *cobra.Command {
	var files []string
	var profile string
	var roles roleFlags
	c := newCommand("start", "Run an agent",
		"Runs an agent as a server, a client or both, depending on its configuration.",
		func(c *cobra.Command, _ []string) error {
			conf, err := roles.load(files)
			if err != nil {
				return err
			}
			return withCPUProfile(c.Context(), profile, func(ctx context.Context) error { return startConfigured(ctx, e, conf) })
		})
	c.Flags().StringArrayVar(&files, "config", nil, "configuration `FILE`, or a folder with *.hcl files; may be repeated")
	roles.bind(c)
	bindProfileFlag(c.Flags(), &profile)
	return c
}

func startConfigured(ctx context.Context, e *env, conf agent.Config) error {
	if conf.Server != nil && conf.Server.Enabled || conf.Cluster != nil && conf.Cluster.Role == string(sheaf.MemberServer) {
		paceCollector(serverGCPercent, false)
	} else {
		paceCollector(usualGCPercent, false)
	}
	for {
		agentCtx, cancel := context.WithCancel(ctx)
		err := runAgent(agentCtx, e, conf, agent.Options{})
		cancel()
		if !errors.Is(err, agent.ErrMoved) {
			return err
		}
	}
}

// roleFlags are the flags of `agent start` that change its configuration.
type roleFlags struct{ server, client, insecure bool }

func (f *roleFlags) bind(c *cobra.Command) {
	c.Flags().BoolVar(&f.server, "server", false, "run as a server")
	c.Flags().BoolVar(&f.client, "client", false, "run as a client")
	c.Flags().BoolVar(&f.insecure, "insecure", false, "allow addresses other than loopback without TLS and ACLs")
}

// load returns the configuration of `agent start`.
func (f *roleFlags) load(files []string) (agent.Config, error) {
	conf, err := agent.LoadConfig(files)
	if err != nil {
		return conf, err
	}
	if f.server {
		conf.Server = cmp.Or(conf.Server, &agent.ServerConfig{})
		conf.Server.Enabled = true
	}
	if f.client {
		conf.Client = cmp.Or(conf.Client, &agent.ClientConfig{})
		conf.Client.Enabled = true
	}
	conf.Insecure = conf.Insecure || f.insecure
	if conf.DataDir == "" {
		return conf, exit.Usagef(
			"the agent has no data directory: set data_dir in the configuration, for example \"/var/lib/sheaf\", or use `agent dev`")
	}
	_, err = newLogger(io.Discard, conf.LogLevel)
	return conf, err
}

func configCheck(ui *output.UI) *cobra.Command {
	var roles roleFlags
	c := newCommand("check PATH...", "Check the configuration of an agent",
		"Reads files and folders as `agent start -config` does, with the keys that they name, and reports what that would reject.\n"+
			"It writes nothing and opens no port, so it works beside the running agent. Run it as the agent's user; root also checks\n"+
			cluster.ServiceConfigDir+" as the user of the service.",
		func(c *cobra.Command, args []string) error {
			conf, err := roles.load(args)
			if err == nil {
				var warnings []string
				warnings, err = agent.Check(conf)
				ui.Warn(warnings...)
			}
			if err == nil && slices.ContainsFunc(args, isServiceConfig) {
				err = checkAsServiceUser(c.Context(), ui, conf.DataDir)
			}
			if err != nil && exit.Code(err) != exit.Usage {
				return exit.Usagef("%v", err)
			}
			return err
		})
	roles.bind(c)
	return c
}

func isServiceConfig(path string) bool {
	path, _ = filepath.Abs(path) // then it is empty
	return path == cluster.ServiceConfigDir || filepath.Dir(path) == cluster.ServiceConfigDir
}

// checkAsServiceUser repeats this command as the user of the service, who may read less than root.
func checkAsServiceUser(ctx context.Context, ui *output.UI, dataDir string) error {
	cmd := cluster.AsServiceUser(ctx, dataDir, ui.Args...)
	if cmd == nil {
		return nil
	}
	out, _ := cmd.CombinedOutput() // that user may not be allowed to run this binary
	if _, problem, failed := strings.Cut(string(out), "error: "); failed {
		problem, _, _ = strings.Cut(problem, "\n")
		return exit.Usagef("the service runs as the user %s: %s\ngive that user the file, as with: chown -R %[1]s: %[3]s",
			cluster.ServiceUser(), problem, cluster.ServiceConfigDir)
	}
	return nil
}

// newLogger returns a logger that writes records of the given level and above to w.
func newLogger(w io.Writer, level string) (*slog.Logger, error) {
	var l slog.Level
	if level != "" {
		if err := l.UnmarshalText([]byte(level)); err != nil {
			return nil, exit.Usagef("unknown log level %q: use debug, info, warn or error", level)
		}
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: l})), nil
}

func runAgent(ctx context.Context, e *env, conf agent.Config, opts agent.Options) error {
	e.hostsAgent.Store(true)
	log, err := newLogger(e.ui.Stderr, conf.LogLevel)
	if err != nil {
		return err
	}
	opts.Logger, opts.Version = log, e.version
	if err := agent.Renew(ctx, conf, log); err != nil || ctx.Err() != nil {
		return err
	}
	a, err := agent.New(conf, opts)
	if err != nil {
		return err
	}
	output.IgnoreSIGPIPE() // the agent must survive the exit of a program that reads its log
	go reloadOnHangup(ctx, a, log)
	go func() {
		select {
		case <-ctx.Done():
		case <-a.Ready():
			fmt.Fprintf(e.ui.Stderr, "ready at %s\n", a.HTTPAddress())
			if opts.Dev {
				hintDev(e.ui, conf, opts, a)
			}
			if conf.Cluster != nil {
				describeMember(ctx, e.ui, conf)
			}
		}
	}()
	return a.Run(ctx)
}

// reloadOnHangup makes the agent reload its TLS keys on every SIGHUP.
func reloadOnHangup(ctx context.Context, a *agent.Agent, log *slog.Logger) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangups:
			if err := a.Reload(); err != nil {
				log.Error("the new TLS keys are unusable; keeping the old ones", "error", err)
			}
		}
	}
}

func hintDev(ui *output.UI, conf agent.Config, opts agent.Options, a *agent.Agent) {
	address := a.HTTPAddress()
	var b strings.Builder
	if opts.Open {
		ui.Warn("-open lets every user of this machine run programs as you, and every agent join this one")
	}
	if conf.DataDir == "" {
		fmt.Fprintf(&b, "the state and the results, in %s, are lost when this agent stops; use -data-dir to keep them\n", a.ClientDir())
	}
	saved, _ := connection.ReadSavedCluster() // commands report an error
	if saved != nil {
		fmt.Fprintf(&b, "commands use the cluster in %s, unless you run:\n", connection.SavedClusterFile())
	}
	if address != api.DefaultAddress || saved != nil {
		fmt.Fprintf(&b, "export SHEAF_ADDR=%s\n", address)
	}
	b.WriteString("try in another terminal:\n" +
		"  agent job run -exec -count 3 -- sh -c 'echo Partition=$SHEAF_PARTITION_INDEX'\n" +
		"  agent job init -template count && agent job run job.hcl\n" +
		"  agent node list")
	ui.Hintf("%s", b.String())
}

// The rest of this package uses package agent only through these names.
var (
	resetServer     = agent.ResetServer
	recoverServer   = agent.RecoverServer
	inspectSnapshot = agent.InspectSnapshot
	adoptNode       = agent.AdoptNode
	loadConfig      = agent.LoadConfig
	joinPool        = agent.Join
	forgetCluster   = agent.ForgetCluster
)

const defaultRPCPort = agent.DefaultRPCPort

type (
	joinOptions   = agent.JoinOptions
	agentConfig   = agent.Config
	clusterConfig = agent.ClusterConfig
)

const (
	// largeTableBytes is the size of a table from which a local run keeps its server's state on disk. In memory, the log, the
	// manifests and a snapshot would each hold the table twice.
	largeTableBytes = 32 << 20
	// largeTableGCPercent is the GOGC value of such a run. Its heap is mostly the table, which has no pointers.
	largeTableGCPercent = 15
)

// runLocalAgent is a variable so that tests can see what -local submits.
var runLocalAgent = localagent.Run

// withAgent runs a temporary agent for a job while use runs.
func (e *env) withAgent(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
	opts.Version, opts.Log = e.version, e.ui.Stderr
	opts.ServerOnDisk = flagjob.TableSize(job) > largeTableBytes
	if opts.ServerOnDisk {
		paceCollector(largeTableGCPercent, true)
	} else {
		paceCollector(usualGCPercent, true)
	}
	if err := localagent.PrepareContainers(ctx, e.ui, &opts, append([]*sheaf.Job{job}, opts.MoreJobs...)...); err != nil {
		return err
	}
	e.hostsAgent.Store(true)
	return runLocalAgent(ctx, job, opts, use)
}

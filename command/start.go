package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) devCommand() *cobra.Command {
	var dataDir, level, profile string
	var clients int
	var acls, open bool
	ports := agent.Ports{}
	c := &cobra.Command{
		Use: "dev", Short: "Run a server and clients in one process for development", Args: args(0, "no arguments"),
		Long: "Runs a server and clients in one process on loopback. Every driver is enabled and jobs can read every file,\n" +
			"so it answers only you and root. Others need tokens (-acl), or -open, which lets everyone on this machine run\n" +
			"programs as you. Without -data-dir, it keeps no data.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			if clients < 1 || clients > 100 {
				return usage("-clients %d: must be 1 to 100", clients)
			}
			if dataDir != "" {
				var err error
				if dataDir, err = filepath.Abs(dataDir); err != nil {
					return usage("-data-dir %q: %v", dataDir, err)
				}
			}
			conf := agent.DevConfig(dataDir, ports)
			conf.LogLevel = level
			if acls {
				conf.ACL = &agent.ACLConfig{Enabled: true}
			}
			opts := agent.Options{Dev: true, Open: open, Clients: clients}
			if dataDir == "" { // in memory, the log, the manifests and a snapshot would each hold a large table twice
				dir, remove, err := agent.TempDir()
				if err != nil {
					return fmt.Errorf("create the server's directory: %w", err)
				}
				defer func() { _ = remove() }() // or the next agent does
				opts.ServerDir = dir
			}
			return profiled(c.Context(), profile, func(ctx context.Context) error {
				return e.runAgent(ctx, conf, opts)
			})
		},
	}
	c.Flags().StringVar(&dataDir, "data-dir", "", "keep the state in this `DIR` across restarts; default: a temporary one")
	c.Flags().BoolVar(&acls, "acl", false, "require tokens; agent acl bootstrap creates the first one")
	c.Flags().BoolVar(&open, "open", false, "let every user of this machine use this agent, and other agents join it")
	c.Flags().IntVar(&clients, "clients", 1, "number of clients")
	c.Flags().StringVar(&level, "log-level", "warn", "log records of this `LEVEL` and above: debug, info, warn or error")
	portFlags(c, &ports)
	profileFlag(c.Flags(), &profile)
	return c
}

func portFlags(c *cobra.Command, p *agent.Ports) {
	c.Flags().IntVar(&p.HTTP, "http-port", agent.DefaultHTTPPort, "port of the HTTP API; 0 picks a free one")
	c.Flags().IntVar(&p.RPC, "rpc-port", agent.DefaultRPCPort, "port of RPC and raft; 0 picks a free one")
	c.Flags().IntVar(&p.Gossip, "gossip-port", agent.DefaultGossipPort, "port of gossip; 0 picks a free one")
}

func (e *env) startCommand() *cobra.Command {
	var files []string
	var profile string
	var server, client, insecure bool
	c := &cobra.Command{
		Use: "start", Short: "Run an agent", Args: args(0, "no arguments"),
		Long: "Runs an agent as a server, a client or both, depending on its configuration.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			conf, err := agent.LoadConfig(files)
			if err != nil {
				return err
			}
			if server {
				conf.Server = enabled(conf.Server, func(s *agent.ServerConfig) { s.Enabled = true })
			}
			if client {
				conf.Client = enabled(conf.Client, func(s *agent.ClientConfig) { s.Enabled = true })
			}
			conf.Insecure = conf.Insecure || insecure
			if conf.DataDir == "" {
				return usage(
					"the agent has no data directory: set data_dir in the configuration, for example \"/var/lib/sheaf\", or use `agent dev`")
			}
			if conf.Server != nil && conf.Server.Enabled {
				paceCollector(serverGCPercent)
			} else {
				paceCollector(usualGCPercent)
			}
			return profiled(c.Context(), profile, func(ctx context.Context) error {
				return e.runAgent(ctx, conf, agent.Options{})
			})
		},
	}
	c.Flags().StringArrayVar(&files, "config", nil, "configuration `FILE`, or a folder with *.hcl files; may be repeated")
	c.Flags().BoolVar(&server, "server", false, "run as a server")
	c.Flags().BoolVar(&client, "client", false, "run as a client")
	c.Flags().BoolVar(&insecure, "insecure", false, "allow addresses other than loopback without TLS and ACLs")
	profileFlag(c.Flags(), &profile)
	return c
}

func enabled[T any](conf *T, enable func(*T)) *T {
	if conf == nil {
		conf = new(T)
	}
	enable(conf)
	return conf
}

// logger returns a logger that writes records of the given level and above to w.
func logger(w io.Writer, level string) (*slog.Logger, error) {
	var l slog.Level
	if level != "" {
		if err := l.UnmarshalText([]byte(level)); err != nil {
			return nil, usage("unknown log level %q: use debug, info, warn or error", level)
		}
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: l})), nil
}

func (e *env) runAgent(ctx context.Context, conf agent.Config, opts agent.Options) error {
	e.hostsAgent.Store(true)
	log, err := logger(e.err, conf.LogLevel)
	if err != nil {
		return err
	}
	opts.Logger, opts.Version = log, e.version
	a, err := agent.New(conf, opts)
	if err != nil {
		return err
	}
	outliveLogReader()
	go reloadOnHangup(ctx, a, log)
	go func() {
		select {
		case <-ctx.Done():
		case <-a.Ready():
			fmt.Fprintf(e.err, "ready at %s\n", a.HTTPAddress())
			if opts.Dev {
				e.hintDev(conf, opts, a)
			}
		}
	}()
	return a.Run(ctx)
}

// outliveLogReader keeps the agent alive when the program that reads its log through a pipe ends: writes to standard
// output and error then fail instead of killing the process. The signal is caught rather than ignored, because tasks
// would inherit an ignored signal.
func outliveLogReader() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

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

func (e *env) hintDev(conf agent.Config, opts agent.Options, a *agent.Agent) {
	address := a.HTTPAddress()
	var b strings.Builder
	if opts.Open {
		e.warn("-open lets every user of this machine run programs as you, and every agent join this one")
	}
	if conf.DataDir == "" {
		fmt.Fprintf(&b, "the state and the results, in %s, are lost when this agent stops; use -data-dir to keep them\n", a.ClientDir())
	}
	if address != api.DefaultAddress {
		fmt.Fprintf(&b, "export SHEAF_ADDR=%s\n", address)
	}
	b.WriteString("try in another terminal:\n" +
		"  agent job run -exec -count 3 -- sh -c 'echo Partition=$SHEAF_PARTITION_INDEX'\n" +
		"  agent job init && agent job run job.hcl\n" +
		"  agent node list")
	e.hint("%s", b.String())
}

// Functions that work on a file or on the data directory of a stopped agent. Only this file imports package agent.
var resetServer, recoverServer, inspectSnapshot, adoptNode = agent.ResetServer, agent.RecoverServer, agent.InspectSnapshot, agent.AdoptNode

// withLocal runs an agent for a job while do runs, and passes do a client for it.
func (e *env) withLocal(ctx context.Context, job *sheaf.Job, do func(context.Context, *api.Client) error) error {
	percent, serverDir := usualGCPercent, ""
	if hasLargeTable(job) {
		dir, remove, err := agent.TempDir()
		if err != nil {
			return fmt.Errorf("start the local agent: %w", err)
		}
		defer func() { _ = remove() }() // or the next local run does
		percent, serverDir = largeTableGCPercent, dir
	}
	paceCollector(percent)
	conf := agent.DevConfig("", agent.Ports{})
	log, err := logger(e.err, "error")
	if err != nil {
		return err
	}
	a, err := agent.New(conf, agent.Options{Version: e.version, Dev: true, Clients: 1, Logger: log, Job: job, ServerDir: serverDir})
	if err != nil {
		return err
	}
	e.hostsAgent.Store(true)
	// The agent outlives an interrupt, so that do can stop its run cleanly.
	own, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- a.Run(own) }()
	select {
	case <-a.Ready():
	case <-ctx.Done():
		stop()
		return errors.Join(ctx.Err(), <-ended)
	case err := <-ended:
		return fmt.Errorf("start the local agent: %w", err)
	}
	c, err := api.New(api.Config{Address: a.HTTPAddress()})
	if err == nil {
		e.local = a.OpenOutput
		err = untilInterrupted(ctx, localGrace, nil, func() error { return do(ctx, c) })
		e.local = nil
		c.Close()
	}
	stop()
	if failed := <-ended; failed != nil && err == nil {
		err = sheaf.Internal.New("the local agent failed").WithCause(failed)
	}
	return err
}

// Package localagent runs a temporary agent in this process, for commands that work without a cluster.
package localagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// interruptGrace is how long the caller may take after Ctrl-C. It has to cancel its partitions first.
	interruptGrace = 3 * time.Second
	// flushTimeout limits the wait for results before a run is stopped.
	flushTimeout = 900 * time.Millisecond
	// cleanupGrace is how long stopped tasks may take to exit. Together with flushTimeout, it fits into interruptGrace.
	cleanupGrace = 2 * time.Second
	// cleanupPoll is how often stopped tasks are checked.
	cleanupPoll = 5 * time.Millisecond
)

// maxRunAge disables the retention by age. The owner of a data directory decides when its outputs are obsolete.
const maxRunAge = "876000h"

// Options configure the agent.
type Options struct {
	Version      string
	Log          io.Writer // receives the agent's errors
	ServerOnDisk bool      // keep the server's state in a temporary directory instead of memory
	Shell        *Shell    // nil isolates tasks from the caller, as on a cluster
	// DataDir, if set, keeps the agent's state for a later one. Little is synced: it survives kill -9, but perhaps not a power failure.
	DataDir string
	// MoreJobs are the other jobs of the job's pipeline.
	MoreJobs []*sheaf.Job
	// NoDrivers keeps tasks from running, also those of the unfinished runs in DataDir.
	NoDrivers bool
	// HTTPPort is the port of the API; 0 picks a free one.
	HTTPPort int
	// Engine, if set, starts the containers. [PrepareContainers] sets it, unless HasChosenEngine says that the caller has.
	Engine          *Engine
	HasChosenEngine bool
	// OnlyPlans means that no task will run, so no image is needed.
	OnlyPlans bool
	Grants    Grants
}

// Grants are what the user gives to the jobs.
type Grants = agent.Grants

// Agent is a running temporary agent.
type Agent struct {
	Client  *api.Client
	Address string // of its API
	// Outputs, if set, gives direct access to the committed outputs.
	Outputs *agent.LocalOutputs
	// ServePipe and ServeTransient accept transient clients; see [agent.Agent]. Client creates their tokens.
	ServePipe      func(ctx context.Context, pipe io.ReadWriteCloser, token string, leave <-chan struct{}) error
	ServeTransient func(context.Context, net.Listener) error
	// Checkpoints returns the checkpoints of a run, by partition.
	Checkpoints func(sheaf.RunID) iter.Seq2[int, agent.RestoreFunc]
	// GotCheckpoints reports whether a transient client may have saved one at any time.
	GotCheckpoints func() bool
	// Dir contains its data. DirVariable is the variable that chooses Dir.
	Dir, DirVariable string

	busy       func(context.Context) bool
	flush      func(context.Context)
	saveGrace  time.Duration
	mustFinish atomic.Bool
}

// MustFinish lets the caller take as long as it needs after an interrupt, to save finished work. A second Ctrl-C still ends the process.
func (a *Agent) MustFinish() { a.mustFinish.Store(true) }

// Flush commits the results of the tasks that have exited, which stopping their run would discard. No task of any run starts afterwards.
func (a *Agent) Flush(ctx context.Context) {
	if a.flush == nil { // it has no client that runs tasks
		return
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	a.flush(ctx)
}

// AwaitTasks gives the tasks of a stopped run time to clean up after SIGTERM, as gzip does. Stopping the agent kills them.
func (a *Agent) AwaitTasks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupGrace+a.saveGrace)
	defer cancel()
	for ctx.Err() == nil && a.busy(ctx) {
		_ = wait.Sleep(ctx, cleanupPoll) // the loop checks ctx
	}
}

// Run starts an agent for a job, calls use, and stops the agent. The agent outlives ctx, so that use can stop its run cleanly.
func Run(ctx context.Context, job *sheaf.Job, opts Options, use func(*Agent) error) error {
	restoreSignals := TerminateOnHangup()
	defer restoreSignals()
	defer opts.Engine.Release(context.WithoutCancel(ctx))
	if err := checkLoopback(ctx); err != nil {
		return err
	}
	serverDir, clientDir := "", ""
	if opts.DataDir != "" {
		if err := filelock.Check(opts.location()); err != nil {
			return err
		}
		serverDir, clientDir = filepath.Join(opts.DataDir, "server"), filepath.Join(opts.DataDir, "client")
	} else if opts.ServerOnDisk {
		dir, remove, err := agent.TempDir()
		if err != nil {
			return fmt.Errorf("start the local agent: %w", err)
		}
		defer func() { _ = remove() }() // otherwise the next local run removes it
		serverDir = dir
	}
	a, err := newAgent(job, opts, serverDir, clientDir)
	if err != nil {
		return err
	}
	agentCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	running := startAgent(agentCtx, a)
	select {
	case <-a.Ready():
	case <-ctx.Done():
		stop()
		<-running.Done()
		return errors.Join(ctx.Err(), agentError(running, opts))
	case <-running.Done():
		return cmp.Or(agentError(running, opts), errStopped)
	}
	// If the agent ends first, use is abandoned, because it would wait for a reply for ever.
	err = exit.WithGrace(running, 0, nil, func() error { return useAgent(ctx, a, job, opts, use) })
	stoppedEarly := running.Err() != nil
	stop()
	<-running.Done()
	agentErr := agentError(running, opts)
	if agentErr != nil && (err == nil || stoppedEarly) {
		return agentErr
	}
	if err == nil && clientDir != "" { // it has another copy of inputs and intermediate outputs, and this state may stay for years
		_ = rmtree.Tree(filepath.Join(clientDir, "cache"))
	}
	return err
}

// checkLoopback returns an error if the parts of an agent cannot reach each other. They could still listen, and would retry for ever.
func checkLoopback(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "udp", "127.0.0.1:9") // it only looks for a route, and sends nothing
	if errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		return sheaf.Unavailable.New("the loopback interface is down, and a local run needs 127.0.0.1").
			WithHint("in a sandbox or a new network namespace, first run: ip link set lo up")
	}
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return nil
}

func newAgent(job *sheaf.Job, opts Options, serverDir, clientDir string) (*agent.Agent, error) {
	conf := agent.DevConfig("", agent.Ports{HTTP: opts.HTTPPort})
	conf.Server.Retention = &agent.RetentionConfig{Age: maxRunAge}
	if opts.NoDrivers {
		conf.Client.Drivers = []string{}
	} else if !slices.Contains(conf.Client.Drivers, "apptainer") && (opts.Engine != nil || schema.FindOCIRuntime() != "") {
		conf.Client.Drivers = append(conf.Client.Drivers, "apptainer")
	}
	return agent.New(conf, agent.Options{
		Version:   opts.Version,
		Dev:       true,
		Clients:   1,
		Logger:    slog.New(slog.NewTextHandler(opts.Log, &slog.HandlerOptions{Level: slog.LevelError})),
		Job:       job,
		MoreJobs:  opts.MoreJobs,
		ServerDir: serverDir,
		ClientDir: clientDir,
		Shell:     opts.Shell,
		Engine:    opts.Engine,
		Grants:    opts.Grants,
	})
}

// useAgent calls use. After an interrupt it waits only for a grace period.
func useAgent(ctx context.Context, a *agent.Agent, job *sheaf.Job, opts Options, use func(*Agent) error) error {
	client, err := api.New(api.Config{Address: a.HTTPAddress()})
	if err != nil {
		return err
	}
	defer client.Close()
	local := &Agent{
		Client:         client,
		Address:        a.HTTPAddress(),
		Outputs:        new(a.LocalOutputs()),
		ServePipe:      a.ServePipe,
		ServeTransient: a.ServeTransient,
		Checkpoints:    a.Checkpoints,
		GotCheckpoints: a.GotCheckpoints,
		busy:           a.Busy,
		flush:          a.Flush,
		saveGrace:      saveGrace(job),
	}
	if local.Dir, local.DirVariable = opts.location(); opts.DataDir == "" {
		local.Dir = filepath.Dir(a.ClientDir()) // without TMPDIR, it is the largest of several
	}
	return exit.WithGrace(ctx, interruptGrace+local.saveGrace, local.mustFinish.Load, func() error { return use(local) })
}

// errStopped is the cause with which an agent ends without an error.
var errStopped = errors.New("the agent has stopped")

// startAgent runs an agent until ctx is done. The context that it returns ends when the agent has, with its error as the cause.
func startAgent(ctx context.Context, a *agent.Agent) context.Context {
	running, end := context.WithCancelCause(context.Background())
	go func() { end(cmp.Or(a.Run(ctx), errStopped)) }()
	return running
}

// agentError returns the error of an agent that has ended, or nil.
func agentError(running context.Context, opts Options) error {
	err := context.Cause(running)
	switch {
	case errors.Is(err, errStopped):
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		dir, variable := opts.location()
		return sheaf.Unavailable.Errorf("no space left in %q, which has the logs and outputs of the run", dir).
			WithHintf("free some space there, or set %s to a directory on a larger disk", variable)
	}
	dir, variable := opts.location()
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok && strings.HasPrefix(pathErr.Path, dir+string(filepath.Separator)) {
		return sheaf.Unavailable.Errorf("cannot write to %q, which has the logs and outputs of the run: %v", dir, pathErr.Err).
			WithHintf("if access to it can expire, as with a Kerberos ticket, renew that, or set %s to a local directory", variable)
	}
	return fmt.Errorf("the local agent failed: %w", err)
}

// location returns the directory in which the agent's data is, and the variable that chooses it.
func (o Options) location() (dir, variable string) {
	for _, root := range statedir.Roots() {
		if strings.HasPrefix(o.DataDir, root+string(filepath.Separator)) {
			return root, "XDG_STATE_HOME"
		}
	}
	if o.DataDir != "" {
		return filepath.Dir(o.DataDir), "TMPDIR"
	}
	return os.TempDir(), "TMPDIR"
}

// saveGrace returns how much longer than others the stopped tasks of a job may take, to save their checkpoints. job may be nil.
func saveGrace(job *sheaf.Job) time.Duration {
	if job == nil {
		return 0
	}
	if !job.Task.Checkpoint && job.Task.Env[sheaf.CheckpointVariable] == "" {
		return 0
	}
	return time.Duration(job.Task.KillTimeout)
}

// TempDir creates a directory on a disk, for [Options.DataDir].
func TempDir() (path string, remove func() error, err error) { return agent.TempDir() }

// Cores returns the number of cores that the caller may use.
func Cores() int { return agent.Cores() }

package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// exitTimeout is how long clients may take to exit before their jobs are cancelled.
	exitTimeout = 6 * time.Second
	// The delay between checks whether they have exited doubles from baseExitPoll to maxExitPoll.
	baseExitPoll, maxExitPoll = 50 * time.Millisecond, 2 * time.Second
	// workPoll is how often the pool is checked for its first work.
	workPoll = 50 * time.Millisecond
	// maxAddresses bounds the addresses in a token. A host with containers has many.
	maxAddresses = 12
)

// inPlaceConfig configures a client with some drivers. It reads what a local run does, and shares its disk with other users.
const inPlaceConfig = `client {
  drivers = ["%s"]
  file_root "/" {
    shared   = true
    writable = true
  }
  https "*" {}
  gc {
    disk_usage  = 100
    inode_usage = 100
  }
}
`

// supplier adds the nodes of Slurm jobs to a temporary cluster.
type supplier struct {
	ui         *output.UI
	status     *localrun.Writer // may be nil
	settings   target.Settings
	flags      *flags
	hiddenDir  func(name string) (path string, remove func(), err error)
	sharedDirs atomic.Pointer[[]string] // that the nodes must see, besides the working directory

	sbatch *launch.Slurm
	srun   *launch.Srun // nil outside an allocation

	fail context.CancelCauseFunc // ends serve

	mu        sync.Mutex // serializes Start
	submitted atomic.Int64

	limit, joined int    // nodes
	reason        string // the last one for which a job was queued
}

// supply is that of [target.Temporary].
func (s *supplier) supply(ctx context.Context, a *localagent.Agent, jobs []*sheaf.Job, ready func()) error {
	if _, err := exec.LookPath("sbatch"); err != nil {
		return exit.Errorf(exit.Unplaced, "-on slurm: cannot find sbatch\nrun this on a login node, or load Slurm's module")
	}
	pool, template, err := describePool(s.settings, s.flags, jobs)
	if err == nil {
		err = a.Client.PutPool(ctx, pool)
	}
	if err == nil { // otherwise the first explanation would say that the pool has no launcher
		err = a.Client.ReportLauncher(ctx, pool.Name, sheaf.LauncherReport{})
	}
	if err != nil {
		return err
	}
	status, err := a.Client.Pool(ctx, pool.Name)
	if err != nil {
		return err
	}
	listener, addresses, err := s.listen()
	if err != nil {
		return err
	}
	defer listener.Close()
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the agent's own binary: %w", err)
	}
	node := launch.NodeFor(status,
		launch.Tokens(a.Client, api.JoinTokenRequest{Pool: pool.Name, TTL: sheaf.Duration(24 * time.Hour), Servers: addresses}))
	node.Config = fmt.Sprintf(inPlaceConfig, strings.Join(template.Drivers, `", "`))
	node.Template, node.Args = template, append(node.Args, "-in-place", "-server-timeout", "45s")
	node.Args = append(node.Args, s.settings.RuntimeArgs(jobs)...)
	if !s.settings.InheritsVariables {
		node.Args = append(node.Args, "-isolate")
	}
	s.sbatch = &launch.Slurm{Node: node, Sbatch: append([]string{"--export=ALL"}, s.flags.sbatch...), Binary: binary,
		Temporary: true}
	if allocation := s.flags.allocation; allocation != nil {
		s.srun = &launch.Srun{Slurm: s.sbatch, Allocation: *allocation}
	}
	s.limit = pool.Max
	ready()
	if err := s.awaitWork(ctx, a.Client); err != nil {
		return err
	}
	remove, err := s.openDir()
	if err != nil {
		return err
	}
	defer remove()
	finish, err := launch.StartWatchdog(`scancel --user="$(id -u)" --name="$1"; status=$?; rm -rf "$2"; exit $status`, node.Group,
		filepath.Dir(s.sbatch.Dir))
	if err != nil {
		return err
	}
	err = s.serve(ctx, a, listener)
	s.awaitExit(context.WithoutCancel(ctx))
	if cancelErr := finish(); cancelErr != nil && s.submitted.Load() > 0 {
		s.ui.Warnf("cannot cancel the Slurm jobs: %v\nscancel --name=%s", cancelErr, node.Group)
	}
	return err
}

// awaitWork waits until a run needs nodes. By then the items are listed, which must not find the launcher's files, and -o exists.
func (s *supplier) awaitWork(ctx context.Context, client *api.Client) error {
	for {
		p, err := client.Pool(ctx, name)
		if err != nil || p.Desired > 0 {
			return err
		}
		if err := wait.Sleep(ctx, workPoll); err != nil {
			return err
		}
	}
}

// listen opens the port for the clients, and returns its addresses.
func (s *supplier) listen() (net.Listener, []string, error) {
	f := s.flags
	listener, err := net.Listen("tcp", ":"+cmp.Or(f.port, "0"))
	if err != nil {
		return nil, nil, fmt.Errorf("open a port for the compute nodes: %w", err)
	}
	hosts := []string{f.host}
	if f.host == "" {
		hosts = hostAddresses()
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String()) // it has a port
	for i, host := range hosts {
		hosts[i] = net.JoinHostPort(host, port)
	}
	return listener, hosts, nil
}

// hostAddresses returns the addresses at which other machines may reach this one, or else that of loopback.
func hostAddresses() (hosts []string) {
	addresses, _ := net.InterfaceAddrs() // the clients report that loopback does not work
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() && len(hosts) < maxAddresses {
			hosts = append(hosts, network.IP.String())
		}
	}
	if len(hosts) == 0 {
		return []string{"127.0.0.1"}
	}
	return hosts
}

// openDir chooses the launcher's directory. It is in the working directory if that is writable: a client that finds its token there has
// shown that its node has the same directory, and not just one of that name, as /tmp is.
func (s *supplier) openDir() (remove func(), err error) {
	cwd, err := os.Getwd()
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	s.sbatch.Shared = []string{cwd}
	if dirs := s.sharedDirs.Load(); dirs != nil {
		s.sbatch.Shared = append(s.sbatch.Shared, *dirs...)
	}
	if s.sbatch.Dir, remove, err = s.hiddenDir(name); err == nil {
		return remove, nil
	}
	state, err := statedir.OpenTemporary()
	if err != nil {
		return nil, err
	}
	s.sbatch.Dir = filepath.Join(state.Path, name)
	return state.Close, nil
}

// serve launches and serves clients until ctx is done or the launches fail. The clients then exit, because the port is closed.
func (s *supplier) serve(ctx context.Context, a *localagent.Agent, listener net.Listener) error {
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	launching, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s.fail = fail
	var served sync.WaitGroup
	served.Go(func() { fail(a.ServeTransient(serving, listener)) })
	defer served.Wait()
	defer stop()
	loop := launch.Loop{Client: a.Client, Pool: name, Exclusive: true,
		NewLauncher: func(sheaf.PoolStatus) (launch.Launcher, error) { return s, nil },
		OnEvent: func(e launch.Event) {
			if err := s.observe(e); err != nil {
				fail(err)
			}
		}}
	if err := loop.Run(launching); err != nil {
		return exit.Errorf(exit.Unplaced, "-on slurm: %s", phrase.Escape(err.Error()))
	}
	return context.Cause(launching)
}

func (s *supplier) launcher() launch.Launcher {
	if s.srun != nil {
		return s.srun
	}
	return s.sbatch
}

// Start implements launch.Launcher. Jobs are submitted one at a time, to distinguish a limit on their number from an invalid request.
func (s *supplier) Start(ctx context.Context) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, err := s.launcher().Start(ctx)
	if err == nil {
		s.submitted.Add(1)
	} else if errors.Is(err, launch.ErrAllocationEnded) {
		s.fail(exit.Errorf(exit.Unplaced, "-on slurm: Slurm job %s, in which this command runs, has ended\n"+
			"start another one, or unset SLURM_JOB_ID to submit jobs", phrase.Escape(s.srun.Allocation.ID)))
	}
	return id, err
}

// List implements launch.Launcher.
func (s *supplier) List(ctx context.Context) ([]launch.Launch, error) {
	return s.launcher().List(ctx)
}

// Cancel implements launch.Launcher.
func (s *supplier) Cancel(ctx context.Context, id string) error {
	return s.launcher().Cancel(ctx, id)
}

// observe reports an event, and returns an error if it ends the run. Once a node has joined, single failures are retried.
func (s *supplier) observe(e launch.Event) error {
	message := phrase.Escape(e.Message)
	if e.Launch != "" {
		message = fmt.Sprintf("job %s: %s", e.Launch, message)
	}
	switch e.Kind {
	case launch.EventJoined:
		s.joined++
		s.status.SetWaiting("")
		if s.joined == s.limit+1 && !s.settings.Task.Checkpoint {
			s.ui.Notef("a Slurm job has ended and was replaced; its unfinished tasks start again\n" +
				"to let them continue, use -checkpoint; if the job has reached its time limit, raise -walltime")
		}
	case launch.EventWaiting:
		if s.joined == 0 && e.Message != s.reason {
			s.reason = e.Message
			s.status.SetWaiting("in Slurm's queue: " + e.Message)
			s.ui.Hintf("waiting in Slurm's queue: %s", message)
		}
	case launch.EventFailed, launch.EventPaused:
		neverWorked := s.joined == 0 && (e.Launch != "" || s.submitted.Load() == 0)
		if e.Kind == launch.EventPaused || neverWorked && !e.Busy {
			return exit.Errorf(exit.Unplaced, "-on slurm: %s", message)
		}
		s.ui.Warnf("-on slurm: %s", message)
	case launch.EventWarning:
		s.ui.Warnf("-on slurm: %s", message)
	case launch.EventStarted, launch.EventCancelled:
	}
	return nil
}

// awaitExit gives the clients time to kill their tasks and remove their files. Slurm then records their jobs as completed.
func (s *supplier) awaitExit(ctx context.Context) {
	timeout := exitTimeout
	if s.settings.Task.Checkpoint {
		timeout += target.CheckpointGrace
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for polls := 0; s.submitted.Load() > 0; polls++ {
		list, err := s.List(ctx)
		for _, x := range list {
			if x.State == launch.Queued {
				_ = s.Cancel(ctx, x.Name) // the watchdog does it too
			}
		}
		running := slices.ContainsFunc(list, func(x launch.Launch) bool { return x.State == launch.Running })
		if err != nil || !running || wait.Sleep(ctx, wait.Backoff(baseExitPoll, maxExitPoll, polls)) != nil {
			break
		}
	}
	if s.srun != nil {
		s.srun.Close()
	}
}

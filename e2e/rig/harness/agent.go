package harness

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/client/statedb"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/sheaf"
)

// Agent is an agent that a test can kill and restart with the same data directory. Changes to its fields take effect at
// the next start. Its methods fail the test on errors.
type Agent struct {
	Config
	T       testing.TB
	Binary  string
	Args    []string            // default: start -config ConfigFile
	Prepare func(cmd *exec.Cmd) // adjusts the command before each start; may be nil
	Machine *Machine            // nil on loopback

	ConfigFile, LogFile string

	Address       string // URL of the API
	CACert, Token string // see Connect
	API           *api.Client

	dir     string
	process *atomic.Pointer[Process] // the latest one; other goroutines poll it during restarts
}

// NewAgent creates an agent on loopback without starting it. It picks a data directory and ports if conf has none. The agent
// stops when the test ends.
func NewAgent(t testing.TB, conf Config) *Agent {
	t.Helper()
	a := &Agent{Config: conf, T: t, Binary: Binary, dir: TempDir(t), process: new(atomic.Pointer[Process])}
	a.DataDir = cmp.Or(a.DataDir, filepath.Join(a.dir, "data"))
	a.ConfigFile, a.LogFile = filepath.Join(a.dir, "agent.hcl"), filepath.Join(a.dir, "agent.log")
	// A killed agent leaves its temporary files to its successor, which a test may never start.
	err := os.Mkdir(filepath.Join(a.dir, "tmp"), 0o755)
	if err == nil && a.Ports == (Ports{}) {
		a.Ports, err = FreePorts()
	}
	if err == nil && logDir != "" {
		a.LogFile = filepath.Join(logDir, strings.ReplaceAll(t.Name(), "/", "-")+"-"+cmp.Or(a.Name, "agent")+".log")
		err = os.MkdirAll(logDir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.Address = "http://" + a.hostPort(a.Ports.HTTP)
	a.Connect()
	// Tasks may write to the test's directories until the agent stops. The first call of t.TempDir registers the removal of all
	// of them, and cleanups run in reverse order.
	t.TempDir()
	t.Cleanup(func() {
		a.Stop()
		if t.Failed() && a.Process() != nil {
			t.Logf("log of %s:\n%s", cmp.Or(a.Name, "the agent"), a.Process().Tail())
		}
	})
	return a
}

// NewAgent creates an agent on this machine, with the default ports, without starting it.
func (m *Machine) NewAgent(conf Config) *Agent {
	m.network.t.Helper()
	conf.Bind, conf.Ports = m.Address.String(), defaultPorts
	a := NewAgent(m.network.t, conf)
	a.Machine = m
	return a
}

// NewDev creates an `agent dev` with a data directory and further flags, without starting it.
func NewDev(t testing.TB, flags ...string) *Agent {
	t.Helper()
	a := NewAgent(t, Config{})
	a.Args = append([]string{
		"dev", "-data-dir", a.DataDir,
		"-http-port", strconv.Itoa(a.Ports.HTTP), "-rpc-port", strconv.Itoa(a.Ports.RPC), "-gossip-port", strconv.Itoa(a.Ports.Gossip),
	}, flags...)
	return a
}

// StartAgent is NewAgent and Start.
func StartAgent(t testing.TB, conf Config) *Agent {
	t.Helper()
	a := NewAgent(t, conf)
	a.Start()
	return a
}

// StartDev is NewDev and Start.
func StartDev(t testing.TB, flags ...string) *Agent {
	t.Helper()
	a := NewDev(t, flags...)
	a.Start()
	return a
}

// Start starts the agent and waits until it is ready.
func (a *Agent) Start() {
	a.T.Helper()
	a.Spawn()
	a.WaitReady()
}

// Spawn starts the agent without waiting.
func (a *Agent) Spawn() {
	a.T.Helper()
	if err := a.Write(a.ConfigFile); err != nil {
		a.T.Fatal(err)
	}
	args := a.Args
	if args == nil {
		args = []string{"start", "-config", a.ConfigFile}
	}
	cmd := exec.Command(a.Binary, args...)
	if a.Machine != nil {
		cmd = a.Machine.command(a.Binary, args...)
	}
	cmd.Env = append(os.Environ(), "TMPDIR="+filepath.Join(a.dir, "tmp"))
	if a.Prepare != nil {
		a.Prepare(cmd)
	}
	p, err := StartProcess(cmd, a.LogFile)
	if err != nil {
		a.T.Fatal(err)
	}
	a.process.Store(p)
}

// WaitReady waits until the agent has completed its start and is healthy.
func (a *Agent) WaitReady() {
	a.T.Helper()
	if _, err := Call(a.Process().WaitReady); err != nil {
		inconclusive.Fatalf(a.T, "%s: %v", a.Address, err)
	}
	WaitFor(a.T, a.Address+" is healthy", func() bool {
		a.mustBeRunning()
		return a.Healthy()
	})
}

// Healthy reports whether the agent considers itself ready.
func (a *Agent) Healthy() bool {
	h, err := Probe(a.API.Health)
	return err == nil && h.Ready
}

// Process returns the agent's latest process, or nil before the first start.
func (a *Agent) Process() *Process { return a.process.Load() }

// Running reports whether the agent's process exists, even if it is frozen.
func (a *Agent) Running() bool { return a.Process() != nil && a.Process().Running() }

// Log returns what the agent has logged since its latest start.
func (a *Agent) Log() string { return a.Process().Log() }

func (a *Agent) mustBeRunning() {
	a.T.Helper()
	if !a.Running() {
		a.T.Fatalf("agent %s at %s has exited:\n%s", a.Name, a.Address, a.Process().Tail())
	}
}

// Stop stops the agent with SIGTERM, if it runs.
func (a *Agent) Stop() {
	a.T.Helper()
	if !a.Running() {
		return
	}
	if err := a.Process().Stop(); err != nil {
		a.T.Errorf("stop agent %s: %v", a.Name, err)
	}
}

// Kill kills the agent with SIGKILL; its containers live on. The agent must be running, or the test's fault would
// not happen.
func (a *Agent) Kill() {
	a.T.Helper()
	a.mustBeRunning()
	a.Process().Kill()
}

// Crash is Kill for all processes of the agent's Machine, as in a power failure.
func (a *Agent) Crash() {
	a.T.Helper()
	a.mustBeRunning()
	a.Machine.KillAll()
	<-a.Process().Exited()
}

// SetClock offsets the agent's wall clock, as a jump of its Machine's clock would. Timers and the monotonic clock are not
// affected. It needs x86-64.
func (a *Agent) SetClock(offset time.Duration) {
	a.T.Helper()
	a.mustBeRunning()
	for done := false; !done; {
		var err error
		a.Machine.Freeze()
		done, err = setClock(a.Process().PID(), offset)
		a.Machine.Thaw()
		if err != nil {
			a.T.Fatalf("set the clock of %s: %v", a.Name, err)
		}
	}
}

// Connect replaces API after a change of Address, CACert or Token.
func (a *Agent) Connect() {
	a.T.Helper()
	a.API = a.NewClient(api.Config{Token: a.Token})
}

// NewClient returns another API client of the agent. It fills in the address and the CA.
func (a *Agent) NewClient(conf api.Config) *api.Client {
	a.T.Helper()
	conf.Address, conf.CACert = a.Address, a.CACert
	c, err := api.New(conf)
	if err != nil {
		a.T.Fatal(err)
	}
	a.T.Cleanup(c.Close)
	return c
}

// Status returns a run as `job status` prints it.
func (a *Agent) Status(run string) (s sheaf.RunSummary) {
	a.T.Helper()
	a.RunJSON(&s, "job", "status", "-json", run)
	return s
}

// Partitions returns the partitions of a run as `partition list` prints them.
func (a *Agent) Partitions(run string) (list []sheaf.Partition) {
	a.T.Helper()
	a.RunJSON(&list, "partition", "list", "-json", run)
	return list
}

// WaitRun waits until a run satisfies cond; see the function WaitRun.
func (a *Agent) WaitRun(run, desc string, cond func(sheaf.RunSummary) bool) sheaf.RunSummary {
	a.T.Helper()
	return WaitRun(a.T, desc, func() (sheaf.RunSummary, error) {
		a.mustBeRunning()
		return ReadRun(a.API, run)
	}, cond)
}

// ReadRun probes for the summary of a run.
func ReadRun(c *api.Client, run string) (sheaf.RunSummary, error) {
	return Probe(func(ctx context.Context) (sheaf.RunSummary, error) {
		s, _, err := c.Summary(ctx, run, api.Read{})
		return s, err
	})
}

// SavedExecutions returns the executions that the agent's client has saved for its successor, or nil while it writes them.
func (a *Agent) SavedExecutions() []statedb.Execution {
	a.T.Helper()
	path, copied := filepath.Join(a.DataDir, "client", "client.db"), filepath.Join(a.dir, "client.db")
	content := ReadFile(a.T, path)
	if content != ReadFile(a.T, path) {
		return nil
	}
	WriteFile(a.T, copied, content) // the agent locks the original
	corruption, f, err := statedb.Open(copied)
	if err := errors.Join(corruption, err); err != nil {
		a.T.Fatalf("open the checkpoint: %v", err)
	}
	list, _, err := f.Load()
	if err := errors.Join(err, f.Close()); err != nil {
		a.T.Fatalf("load the checkpoint: %v", err)
	}
	return list
}

// Package harness starts agents and clusters for black-box tests and benchmarks, and waits for them.
//
// A test package calls [Suite.Main] from its TestMain. Its tests use [StartDev] or [StartAgent] for one agent and
// [StartCluster] for several; both stop when the test ends. Agents listen on loopback, or each on a [Machine] of a
// [Network], where it can be frozen and partitioned. Tests never sleep for a result: they call [WaitFor] or WaitRun.
//
// Programs, which have no testing.TB, use the layer below: [Config], [StartProcess] and [Poll].
package harness

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// Suite.Main sets these before the tests run.
var (
	// Binary is the agent, built from this tree.
	Binary string
	// Dir is a scratch directory that is removed after the last test. Its path is short enough for Unix sockets.
	Dir string
	// Containerd is the daemon that all agents use, if the suite has one.
	Containerd *containerdtest.Daemon
	// Long is the -long flag, which `make cluster-test` and similar targets set.
	Long bool

	logDir       string
	probeTimeout = 10 * time.Second
)

// Suite describes what the tests of a package need.
type Suite struct {
	Root         bool          // the tests create mounts, namespaces or cgroups
	OwnNetwork   bool          // run in a new network namespace, as [NewNetwork] requires; needs root
	Tools        []string      // programs that must be in PATH
	Containerd   bool          // start a private containerd. Without Root, tests that use it call [NeedContainerd]
	ProbeTimeout time.Duration // of Probe; default: 10 s
	Setup        func() error  // runs before the first test
	Teardown     func() error  // runs after the last test
}

// Main builds the agent, runs the tests and exits. It fails if a process of the agent crashes or outlives them.
func (s Suite) Main(m *testing.M) {
	if pid := os.Getenv(janitorEnv); pid != "" {
		os.Exit(runJanitor(pid))
	}
	flag.BoolVar(&Long, "long", false, "run the tests at full length")
	flag.StringVar(&logDir, "logs", "", "keep the agents' logs in this `directory`")
	flag.BoolVar(&detectRaces, "agent-race", false, "build the agent with the race detector")
	flag.Parse()
	probeTimeout = cmp.Or(s.ProbeTimeout, probeTimeout)
	if signal.Ignored(syscall.SIGHUP) { // under nohup. Children would inherit that, but they do not inherit a handler
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	if s.Root {
		needs.RequireForPackage(needs.CheckRoot())
	}
	if s.Root && s.Containerd {
		s.Tools = append(s.Tools, "containerd", "runc")
	}
	needs.RequireForPackage(needs.CheckPrograms(s.Tools...))
	code, err := s.run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func (s Suite) run(m *testing.M) (code int, err error) {
	if s.OwnNetwork {
		if err := enterOwnNetwork(); err != nil {
			return 0, err
		}
	}
	if s.Root || s.Containerd && os.Geteuid() == 0 {
		stop, startErr := startJanitor()
		if startErr != nil {
			return 0, startErr
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	if Dir, err = os.MkdirTemp("", fmt.Sprintf("%s%d-", prefix, os.Getpid())); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, rmtree.Tree(Dir)) }()
	Binary = filepath.Join(Dir, "agent")
	checkCrashes, err := installAgent()
	// Tasks and commands may run as other users.
	if err := errors.Join(err, os.Chmod(Dir, 0o755)); err != nil {
		return 0, err
	}
	for name, value := range map[string]string{ // local runs would use the developer's
		"XDG_STATE_HOME": filepath.Join(Dir, "state"), "CONTAINERD_ADDRESS": filepath.Join(Dir, "no-containerd"), "SHEAF_ENGINE": "none",
	} {
		if err := os.Setenv(name, value); err != nil {
			return 0, err
		}
	}
	if detectRaces {
		checkRaces, setupErr := logRaces(Dir)
		if setupErr != nil {
			return 0, setupErr
		}
		defer func() { err = errors.Join(err, checkRaces()) }()
	}
	if s.Containerd && checkContainerd() == nil {
		if Containerd, err = containerdtest.Start(); err != nil {
			return 0, err
		}
		defer func() { err = errors.Join(err, Containerd.Stop()) }()
		if err := os.Setenv("CONTAINERD_ADDRESS", Containerd.Address); err != nil {
			return 0, err
		}
	}
	if s.Setup != nil {
		if err := s.Setup(); err != nil {
			return 0, err
		}
	}
	code = m.Run()
	if s.Teardown != nil {
		err = s.Teardown()
	}
	var orphans string
	if !Eventually(Timeout, func() bool { orphans = agentProcesses(); return orphans == "" }) {
		err = errors.Join(err, fmt.Errorf("processes outlived their agents:\n%s", orphans))
	}
	return code, errors.Join(err, checkCrashes())
}

// installAgent builds Binary. On a machine without Go, SHEAF_TEST_AGENT names a finished one, which logs no crashes.
func installAgent() (checkCrashes func() error, err error) {
	if path := os.Getenv("SHEAF_TEST_AGENT"); path != "" {
		return func() error { return nil }, os.Link(path, Binary)
	}
	return buildWithCrashLog(Binary, Module)
}

func checkContainerd() error {
	return cmp.Or(needs.CheckRoot(), needs.CheckPrograms("containerd", "runc"))
}

// NeedContainerd skips a test if its suite could not start containerd.
func NeedContainerd(t testing.TB) {
	t.Helper()
	needs.Require(t, checkContainerd())
}

// agentProcesses lists the processes that run Binary, one per line.
func agentProcesses() (list string) {
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range paths {
		if command, _ := os.ReadFile(path); bytes.HasPrefix(command, []byte(Binary+"\x00")) {
			list += fmt.Sprintf("%s: %s\n", path, bytes.ReplaceAll(command, []byte{0}, []byte(" ")))
		}
	}
	return list
}

// Scale returns short, or long if the tests run with -long.
func Scale[T any](short, long T) T {
	if Long {
		return long
	}
	return short
}

// SharedT is the testing.TB of a fixture that several subtests use in turn.
type SharedT struct{ *testing.T }

// Subtest runs a subtest, to which the fixture reports its failures meanwhile. If it fails, the parent test stops: the
// fixture's state is then unknown.
func (s *SharedT) Subtest(name string, test func(*testing.T)) {
	parent := s.T
	passed := parent.Run(name, func(t *testing.T) {
		s.T = t
		t.Cleanup(func() { s.T = parent })
		test(t)
	})
	if !passed {
		parent.FailNow()
	}
}

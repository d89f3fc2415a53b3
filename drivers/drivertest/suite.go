package drivertest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	defaultShort     = 1000
	shortConcurrency = 8
	defaultMemory    = 64 << 20
	defaultPids      = 64 // a Go program has up to a dozen threads
)

// fixture is the environment of the checks: a driver with an open session and a prepared program.
type fixture struct {
	Subject
	driver   drivers.Driver
	session  *Session
	stateDir string
	handle   string
	run      string
	count    int
}

// check is one promise of the contract.
type check struct {
	name  string
	needs func(Capabilities) bool // nil: every driver
	run   func(*testing.T, *fixture)
}

// Run runs the suite on a driver. Each check is a subtest. Checks that need a capability which the driver
// lacks do not run.
func Run(t *testing.T, s Subject) {
	s = s.withDefaults()
	b := open(t, s, t.TempDir())
	for _, c := range checks() {
		if c.needs != nil && !c.needs(s.Can) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			b.session.On(t)
			defer b.session.On(silentTB{t})
			c.run(t, b)
		})
	}
	b.session.On(t)
	// These terminate the session, so each gets its own driver.
	for name, run := range map[string]func(*testing.T, *fixture){
		"closing the commands stops running tasks": testCloseCommands,
		"cancelling stops running tasks":           testCancel,
	} {
		t.Run(name, func(t *testing.T) { run(t, open(t, s, t.TempDir())) })
	}
	if s.Can.Survive {
		t.Run("recover re-attaches to known executions and stops the rest", func(t *testing.T) { testRecover(t, s) })
	}
	if s.Can.Pool {
		t.Run("a pooled container is as new", func(t *testing.T) { RunPool(t, s) })
	}
}

func (s Subject) withDefaults() Subject {
	s.Short, s.Memory = cmp.Or(s.Short, defaultShort), cmp.Or(s.Memory, defaultMemory)
	return s
}

// silentTB ignores failures between two subtests, so that a late event does not fail a finished one.
type silentTB struct{ testing.TB }

func (silentTB) Errorf(string, ...any) {}

func open(t *testing.T, s Subject, stateDir string) *fixture {
	t.Helper()
	b := &fixture{Subject: s, driver: s.New(t), stateDir: stateDir, run: fmt.Sprintf("suite-%08x", rand.Uint32())}
	fp, err := b.driver.Fingerprint(context.Background())
	if err != nil || fp.GetName() == "" || !fp.GetHealthy() {
		t.Fatalf("fingerprint = %v, %v, want a name and healthy", fp, err)
	}
	rec, err := b.driver.Recover(context.Background(), &driverpb.RecoverRequest{
		StateDir: stateDir, Known: []*driverpb.Known{{Execution: "never-was.0.1", State: []byte("?")}},
	})
	if err != nil || len(rec.GetRunning()) > 0 {
		t.Fatalf("recover = %v, %v, want nothing running", rec, err)
	}
	b.handle = b.prepare(t).GetHandle()
	b.session = Open(t, b.driver)
	return b
}

func (b *fixture) prepare(t *testing.T) *driverpb.PrepareResponse {
	t.Helper()
	resp, err := b.driver.Prepare(context.Background(), &driverpb.PrepareRequest{
		Run: b.run, ConfigJson: b.Config(t, "exit", "0"), StateDir: b.stateDir, MemoryBytes: b.Memory, Network: "none",
	})
	if err != nil {
		t.Fatalf("prepare: %v", err)
	}
	return resp
}

// start returns a Start of the program with a verb and its arguments.
func (b *fixture) start(t *testing.T, args ...string) *driverpb.Start {
	t.Helper()
	b.count++
	return &driverpb.Start{
		Execution: string(sheaf.NewExecutionID(sheaf.RunID(b.run), b.count, 1)), Handle: b.handle,
		ConfigJson: b.Config(t, args...),
		CpuMhz:     500, MemoryBytes: b.Memory, Pids: defaultPids, Network: "none", Share: b.Share,
	}
}

// succeed runs the program and expects exit code 0.
func (b *fixture) succeed(t *testing.T, start *driverpb.Start) *Result {
	t.Helper()
	r := b.session.Run(start)
	wantExit(t, r, 0)
	return r
}

func wantExit(t *testing.T, r *Result, code int32) {
	t.Helper()
	x := r.Exited
	if x.GetExitCode() != code || x.GetSignal() != "" || x.GetNotStarted() || x.GetOutOfMemory() || x.GetOutOfPids() {
		t.Fatalf("exited = %v, want exit code %d; stdout %q stderr %q", x, code, truncate(r.Stdout), truncate(r.Stderr))
	}
}

func wantOut(t *testing.T, r *Result, stdout string) {
	t.Helper()
	if string(r.Stdout) != stdout {
		t.Fatalf("stdout = %q, want %q; stderr %q", truncate(r.Stdout), stdout, truncate(r.Stderr))
	}
}

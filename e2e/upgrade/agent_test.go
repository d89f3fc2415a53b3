package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/trial"
)

// agent is an agent in its own process, whose program can be replaced while it is stopped.
type agent struct {
	t       *testing.T
	c       *cluster
	name    string
	dir     string // its data directory
	file    string // its configuration file
	log     string
	config  string
	server  bool
	limit   string // additional line in the server block, which only this version knows
	region  string // its federation block, which only this version knows, too
	program string
	address string // URL of its API
	port    int    // for other regions, if it has the federation block
	api     *api.Client
	stale   *api.Client // reads this server's own state

	up     atomic.Bool // requests make sense
	cmd    *exec.Cmd
	exited chan struct{}
}

// start starts the process and does not wait until it is ready.
func (a *agent) start() {
	a.t.Helper()
	text, version := a.config, a.c.from.version
	if a.program == current {
		version = "this version"
		text = strings.Replace(text, "\nserver {", "\nserver {\n"+a.limit, 1)
		if a.region != "" {
			text = strings.Replace(text, "\nports {", fmt.Sprintf("\nports {\n  federation = %d", a.port), 1) + a.region
		}
	}
	trial.Write(a.t, a.file, text)
	log, err := os.OpenFile(a.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	fmt.Fprintf(log, "--- started %s at %s\n", version, time.Now().Format(time.RFC3339Nano))
	a.cmd = exec.Command(a.program, "start", "-config", a.file)
	a.cmd.Stdout, a.cmd.Stderr = log, log
	if err := a.cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
	cmd, exited := a.cmd, make(chan struct{})
	a.exited = exited
	a.up.Store(true)
	go func() {
		_ = cmd.Wait()
		a.up.Store(false)
		close(exited)
	}()
}

// await waits until the agent is ready.
func (a *agent) await() {
	a.t.Helper()
	trial.Await(a.t, a.name+" is ready", func() bool {
		if !a.up.Load() {
			a.t.Fatalf("%s has ended:\n%s", a.name, tail(a.log))
		}
		h, err := ask(a.api.Health)
		return err == nil && h.Ready
	})
}

// stop stops the process with SIGTERM, as systemd does.
func (a *agent) stop() {
	a.t.Helper()
	if a.exited == nil {
		return
	}
	_ = a.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-a.exited:
	case <-time.After(trial.Patience):
		a.t.Errorf("%s does not stop on SIGTERM:\n%s", a.name, tail(a.log))
		_ = a.cmd.Process.Kill()
		<-a.exited
	}
}

// run restarts the agent with a program, and waits until the cluster is healthy, as operators do.
func (a *agent) run(program string) {
	a.t.Helper()
	a.stop()
	a.program = program
	a.start()
	a.await()
	a.c.healthy()
}

// connect creates the API clients with the test's current token.
func (a *agent) connect() {
	a.t.Helper()
	conf := api.Config{Address: a.address, CACert: a.c.ca, Token: a.c.token}
	for _, c := range []**api.Client{&a.api, &a.stale} {
		made, err := api.New(conf)
		if err != nil {
			a.t.Fatal(err)
		}
		a.t.Cleanup(made.Close)
		*c, conf.Stale = made, true
	}
}

// askFor bounds one request to an agent, which may be stopping or starting.
const askFor = 10 * time.Second

// ask sends a request to an agent.
func ask[T any](question func(context.Context) (T, error)) (T, error) {
	ctx, stop := context.WithTimeout(context.Background(), askFor)
	defer stop()
	return question(ctx)
}

// cli runs a command of a version against the agent. The error contains its output.
func (a *agent) cli(program string, args ...string) (string, error) {
	ctx, stop := context.WithTimeout(context.Background(), trial.Patience)
	defer stop()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "SHEAF_ADDR="+a.address, "SHEAF_CACERT="+a.c.ca, "SHEAF_TOKEN="+a.c.token, "XDG_CONFIG_HOME="+a.c.dir)
	var out, said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &said
	if err := cmd.Run(); err != nil {
		return "", errors.Join(fmt.Errorf("agent %s: %w", strings.Join(args, " "), err), errors.New(out.String()+said.String()))
	}
	return out.String(), nil
}

// tail returns the end of a log, without debug records.
func tail(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	var lines []string
	for line := range strings.Lines(string(b)) {
		if !strings.Contains(line, "level=DEBUG") && !strings.Contains(line, "raft: failed to") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-15):], "")
}

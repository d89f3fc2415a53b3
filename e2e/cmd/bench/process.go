package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// process is a running agent.
type process struct {
	*harness.Process
	conf    harness.Config
	address string
	api     *api.Client
	startup time.Duration // from exec until it was ready
}

// launch starts an agent and waits until it is ready. The caller must stop it.
func (b *bench) launch(ctx context.Context, conf harness.Config, args ...string) (p *process, err error) {
	if b.profileDir != "" {
		if err := os.MkdirAll(b.profileDir, 0o755); err != nil {
			return nil, fmt.Errorf("create the directory for profiles: %w", err)
		}
		args = append(args, "-cpu-profile", filepath.Join(b.profileDir, conf.Name+".prof"))
	}
	cmd := exec.Command(b.binary, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+b.root)
	p = &process{conf: conf}
	start := time.Now()
	if p.Process, err = harness.StartProcess(cmd, conf.DataDir+".log"); err != nil {
		return nil, err
	}
	if p.address, err = p.WaitReady(ctx); err == nil {
		p.startup = time.Since(start)
		p.api, err = api.New(api.Config{Address: p.address})
	}
	if err != nil {
		p.stop()
		return nil, fmt.Errorf("start %s: %w", conf.Name, err)
	}
	return p, nil
}

// newConfig returns a configuration with a new data directory and free ports.
func (b *bench) newConfig(name, body string) (conf harness.Config, err error) {
	conf = harness.Config{Name: name, LogLevel: "error", Body: body}
	if conf.DataDir, err = os.MkdirTemp(b.root, name+"-"); err != nil {
		return conf, fmt.Errorf("create a directory: %w", err)
	}
	conf.Ports, err = harness.FreePorts()
	return conf, err
}

// startConfig starts an agent with a configuration, for the first time or again.
func (b *bench) startConfig(ctx context.Context, conf harness.Config) (*process, error) {
	file := conf.DataDir + ".hcl"
	if err := conf.Write(file); err != nil {
		return nil, err
	}
	return b.launch(ctx, conf, "start", "-config", file)
}

// startAgent starts a new agent with these blocks.
func (b *bench) startAgent(ctx context.Context, name, body string, join ...string) (*process, error) {
	conf, err := b.newConfig(name, body)
	if err != nil {
		return nil, err
	}
	conf.Join = join
	return b.startConfig(ctx, conf)
}

// startDev starts `agent dev` with its state on disk.
func (b *bench) startDev(ctx context.Context, name string) (*process, error) {
	conf, err := b.newConfig(name, "")
	if err != nil {
		return nil, err
	}
	return b.launch(ctx, conf, "dev", "-data-dir", conf.DataDir, "-http-port", "0", "-rpc-port", "0", "-gossip-port", "0", "-log-level",
		"error")
}

// mockOnly is the setting of a client that has only the mock driver.
const mockOnly = `drivers = ["mock"]`

// startCombined starts an agent that is both server and client, with these settings in its client block.
func (b *bench) startCombined(ctx context.Context, settings ...string) (*process, error) {
	p, err := b.startAgent(ctx, "client", harness.ServerBlock()+harness.ClientBlock(settings...))
	if err != nil {
		return nil, err
	}
	if err := p.waitNodeReady(ctx); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

// startPair starts a server and its client as two processes.
func (b *bench) startPair(ctx context.Context, serverSettings string, slots int,
	clientSettings string) (server, client *process, err error) {
	if server, err = b.startAgent(ctx, "server", harness.ServerBlock(serverSettings)); err != nil {
		return nil, nil, err
	}
	if client, err = b.startClient(ctx, server, slots, clientSettings); err != nil {
		server.stop()
		return nil, nil, err
	}
	return server, client, nil
}

// startClient starts a client with the mock driver, and waits until the server can place work on it.
func (b *bench) startClient(ctx context.Context, server *process, slots int, settings string) (*process, error) {
	client, err := b.startAgent(ctx, "client", harness.ClientBlock(mockOnly, fmt.Sprint("slots = ", slots), settings),
		server.conf.GossipAddress())
	if err != nil {
		return nil, err
	}
	if err := server.waitNodeReady(ctx); err != nil {
		client.stop()
		return nil, err
	}
	return client, nil
}

// stop stops the agent. One that has to be killed writes no profile.
func (p *process) stop() {
	if p.api != nil {
		p.api.Close()
	}
	_ = p.Stop()
}

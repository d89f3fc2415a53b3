package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	fewAgents, manyAgents = 25, 250
	idleGrowthTarget      = 1.3
	// Idle clients are measured for fleetIdleTime at the age of fleetRestTime. Gossip repeats the joins until then, and a heap grows.
	fleetIdleTime = 15 * time.Second
	fleetRestTime = 150 * time.Second
	settleTimeout = 2 * time.Minute
)

// realFleet is a cluster whose clients are agents too.
type realFleet struct {
	*simCluster
	agents []*harness.Process
}

// idleCost is what one client needs without work.
type idleCost struct {
	cpu    float64 // percent of a core
	memory float64 // MB
}

// realAgents compares idle clients in two sizes of a cluster, and kills the leader of the larger one.
func (b *bench) realAgents(ctx context.Context) error {
	few, err := b.measureFleet(ctx, b.scaled(fewAgents), nil)
	if err != nil {
		return err
	}
	count := max(2, b.scaled(manyAgents))
	many, err := b.measureFleet(ctx, count, func(f *realFleet) error {
		return errors.Join(b.runOnFleet(ctx, f, false), b.runOnFleet(ctx, f, true))
	})
	if err != nil {
		return err
	}
	name := fmt.Sprintf("of an idle client among %d real ones, times that among %d", count, b.scaled(fewAgents))
	b.add(Figure{Key: "agents.cpu", Name: "CPU time " + name, Value: many.cpu / few.cpu, Target: idleGrowthTarget, AtMost: true,
		Detail: fmt.Sprintf("%.2f and %.2f %% of a core", many.cpu, few.cpu)})
	b.add(Figure{Key: "agents.memory", Name: "memory " + name, Value: many.memory / few.memory, Target: idleGrowthTarget, AtMost: true,
		Detail: fmt.Sprintf("%.1f and %.1f MB", many.memory, few.memory)})
	return nil
}

// measureFleet starts so many clients together, measures them while they are idle, and then calls work, unless that is nil.
func (b *bench) measureFleet(ctx context.Context, count int, work func(*realFleet) error) (cost idleCost, err error) {
	f := &realFleet{}
	if f.simCluster, err = b.startServers(ctx); err != nil {
		return cost, err
	}
	defer f.stop()
	began := time.Now()
	for i := range count {
		if err := b.addAgent(f, fmt.Sprintf("client-%d-of-%d", i+1, count)); err != nil {
			return cost, err
		}
	}
	if err := f.settle(ctx); err != nil {
		return cost, err
	}
	b.add(Figure{Name: fmt.Sprintf("%d real clients that start together are ready, and in gossip", count),
		Value: time.Since(began).Seconds(), Unit: "s", AtMost: true})
	if err := wait.Sleep(ctx, time.Duration(float64(fleetRestTime)*b.scale)-time.Since(began)); err != nil {
		return cost, err
	}
	if cost, err = f.measureIdle(ctx, time.Duration(float64(fleetIdleTime)*max(b.scale, 0.1))); err != nil || work == nil {
		return cost, err
	}
	return cost, work(f)
}

// addAgent starts a client with the lowest priority, which reserves about half of the CPUs for the servers. Some are profiled.
func (b *bench) addAgent(f *realFleet, name string) error {
	conf, err := b.newConfig(name, harness.ClientBlock(`drivers = ["exec"]`, "slots = 1"))
	if err != nil {
		return err
	}
	conf.Join, conf.LogLevel = f.gossip, "info"
	if err := conf.Write(conf.DataDir + ".hcl"); err != nil {
		return err
	}
	cmd := exec.Command("nice", "-n", "19", b.binary, "start", "-config", conf.DataDir+".hcl")
	if b.profileDir != "" && len(f.agents)%fewAgents == 0 {
		cmd.Args = append(cmd.Args, "-cpu-profile", filepath.Join(b.profileDir, name+".prof"))
	}
	cmd.Env = append(os.Environ(), "TMPDIR="+b.root)
	p, err := harness.StartProcess(cmd, conf.DataDir+".log")
	if err == nil {
		f.agents = append(f.agents, p)
	}
	return err
}

func (f *realFleet) stop() {
	for i, p := range f.agents {
		if i%fewAgents != 0 {
			p.Kill() // each would announce its departure to all others
		}
	}
	for _, p := range f.agents {
		_ = p.Stop() // it writes its profile
	}
	f.simCluster.stop()
}

// settle waits until all clients are ready, and members of the gossip pool.
func (f *realFleet) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	var nodes []sheaf.Node
	var members []api.Member
	if err := harness.Poll(ctx, time.Second, func() (bool, error) {
		members, _ = f.servers[0].api.Members(ctx) // errors are retried
		nodes, _, _ = f.servers[0].api.Nodes(ctx, api.Read{Params: map[string][]string{"per_page": {fmt.Sprint(len(f.agents))}}})
		nodes = slices.DeleteFunc(nodes, func(n sheaf.Node) bool { return n.Status != sheaf.NodeReady })
		return len(nodes) == len(f.agents) && len(members) == len(f.agents)+fleetServers, nil
	}); err != nil {
		return fmt.Errorf("wait for %d clients: %w; the log of one:\n%s", len(f.agents), err, f.agents[0].Tail())
	}
	return nil
}

func (f *realFleet) measureIdle(ctx context.Context, duration time.Duration) (cost idleCost, err error) {
	sample := func() (cpu time.Duration, at time.Time) {
		for _, p := range f.agents {
			cpu += ownCPUTime(p.PID())
		}
		return cpu, time.Now()
	}
	before, began := sample()
	if err := wait.Sleep(ctx, duration); err != nil {
		return cost, err
	}
	after, ended := sample()
	count := float64(len(f.agents))
	cost.cpu = 100 * (after - before).Seconds() / ended.Sub(began).Seconds() / count
	for _, p := range f.agents {
		bytes, err := anonymousPSS(p.PID())
		if err != nil {
			return cost, fmt.Errorf("%w; its log:\n%s", err, p.Tail())
		}
		cost.memory += megabytes(bytes) / count
	}
	return cost, nil
}

// runOnFleet runs two partitions for each client, and may kill the leader once some of them have succeeded.
func (b *bench) runOnFleet(ctx context.Context, f *realFleet, killsLeader bool) error {
	server := f.servers[0]
	job, err := server.parseNoopJob(ctx, "exec", 2*len(f.agents), "command = \"sleep\"\nargs = [\"3\"]")
	if err != nil {
		return err
	}
	began := time.Now()
	run, _, err := server.runUntil(ctx, job, watchInterval, func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded > 0 })
	if err != nil {
		return err
	}
	name := fmt.Sprintf("two tasks of 3 s on each of %d real clients", len(f.agents))
	if killsLeader {
		leader, err := f.findLeader(ctx)
		if err != nil {
			return err
		}
		f.servers[leader].Kill()
		server, name = f.servers[(leader+1)%fleetServers], name+", while the leader is killed"
	}
	if run, err = server.watch(ctx, string(run.ID), 1, watchInterval, harness.Finished); err != nil {
		return err
	}
	b.add(Figure{Name: name, Value: time.Since(began).Seconds(), Unit: "s", AtMost: true})
	return checkComplete(run, job.Count)
}

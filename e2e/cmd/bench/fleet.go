package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/cmd/bench/fleet"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	fleetClients      = 1000
	minFleetClients   = 20 // minimum number of clients at any scale
	fleetProcesses    = 2
	fleetGossiping    = 100 // clients that take part in gossip; on one machine, a thousand do not converge
	fleetSlots        = 16
	fleetMeanDuration = 500 * time.Millisecond // mean duration of a task
	fleetFailureRate  = 0.01
	fleetPartitions   = 1_000_000
	fleetServers      = 3

	fleetTarget       = 20_000 // partitions per second
	fleetMemoryTarget = 4096   // MB, servers and clients together

	fleetSampleInterval = 500 * time.Millisecond
)

// fleet runs a million partitions on a thousand simulated clients.
func (b *bench) fleet(ctx context.Context) error {
	s, err := b.startSimCluster(ctx)
	if err != nil {
		return err
	}
	defer s.stop()
	job, err := s.job(ctx, b.scaled(fleetPartitions))
	if err != nil {
		return err
	}
	var peak int64
	var last time.Time
	var failed error
	before := s.cpuTime()
	elapsed, err := s.servers[0].runJob(ctx, job, watchInterval, func(sheaf.RunSummary) {
		if time.Since(last) < fleetSampleInterval {
			return
		}
		last = time.Now()
		m, err := s.memory()
		failed = errors.Join(failed, err)
		peak = max(peak, m)
	})
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	b.add(Figure{
		Key: "fleet", Name: fmt.Sprintf("mock partitions on %d simulated clients, %d servers", b.fleetSize(), fleetServers),
		Value: float64(job.Count) / elapsed.Seconds(), Unit: "/s", Target: b.rateTarget(fleetTarget),
		Detail: fmt.Sprintf("%s in %.1f s; tasks take %v, exponentially distributed, %.0f %% fail; %d slots a client",
			formatAmount(float64(job.Count), "partitions"), elapsed.Seconds(), fleetMeanDuration, 100*fleetFailureRate, fleetSlots),
	})
	b.add(Figure{Name: "CPU time of servers and clients per partition",
		Value: float64((s.cpuTime() - before).Microseconds()) / float64(job.Count), Unit: "µs", AtMost: true})
	b.add(Figure{Key: "fleet.memory", Name: "memory of servers and clients together, at most", Value: megabytes(peak), Unit: "MB",
		Target: fleetMemoryTarget, AtMost: true})
	return nil
}

// job returns a job whose tasks may fail a few times.
func (s *simCluster) job(ctx context.Context, count int) (j sheaf.Job, err error) {
	request := api.ParseRequest{HCL: fmt.Sprintf(`
job "fleet" {
  count  = %d
  copies = 1 # simulated clients store nothing
  task "wait" {
    driver = "mock"
  }
  retry {
    attempts = 10
    delay    = "100ms"
  }
}`, count)}
	if err := s.servers[0].retry(ctx, func() (err error) { j, err = s.servers[0].api.Parse(ctx, request); return err }); err != nil {
		return j, fmt.Errorf("parse the job: %w", err)
	}
	return j, nil
}

// fleetArgument is the first argument of this program when it runs a share of the simulated clients. A file for a CPU
// profile may follow; the configuration comes on stdin.
const fleetArgument = "fleet-of-clients"

// fleetMain runs a share of the simulated clients. It ends when its parent does.
func fleetMain() error {
	var c fleet.Config
	in := json.NewDecoder(os.Stdin)
	if err := in.Decode(&c); err != nil {
		return fmt.Errorf("read the fleet configuration: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	if len(os.Args) > 2 {
		f, err := os.Create(os.Args[2])
		if err != nil {
			return fmt.Errorf("write a CPU profile: %w", err)
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return fmt.Errorf("write a CPU profile: %w", err)
		}
		defer pprof.StopCPUProfile()
	}
	return fleet.Run(ctx, c, func() { fmt.Println("ready") })
}

// simCluster is a cluster of servers and simulated clients.
type simCluster struct {
	servers []*process
	rpc     []string // their addresses
	gossip  []string
	clients []*exec.Cmd
	stdins  []io.Closer
}

func (s *simCluster) stop() {
	for _, c := range s.stdins {
		_ = c.Close() // ends the clients
	}
	for _, c := range s.clients {
		_ = c.Wait()
	}
	for _, p := range s.servers {
		if p != nil {
			p.stop()
		}
	}
}

func (b *bench) fleetSize() int { return max(minFleetClients, b.scaled(fleetClients)) }

// memory returns the proportional set size of all processes, in bytes.
func (s *simCluster) memory() (int64, error) {
	var sum int64
	for _, p := range s.servers {
		n, err := totalPSS(p.PID())
		if err != nil {
			return 0, err
		}
		sum += n
	}
	for _, c := range s.clients {
		n, err := totalPSS(c.Process.Pid)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// cpuTime returns the CPU time of all processes so far.
func (s *simCluster) cpuTime() (sum time.Duration) {
	for _, p := range s.servers {
		sum += cpuTime(p.PID())
	}
	for _, c := range s.clients {
		sum += cpuTime(c.Process.Pid)
	}
	return sum
}

// startServers starts a cluster that has no clients yet.
func (b *bench) startServers(ctx context.Context) (_ *simCluster, err error) {
	s := &simCluster{servers: make([]*process, fleetServers)}
	defer func() {
		if err != nil {
			s.stop()
		}
	}()
	configs := make([]harness.Config, fleetServers)
	for i := range configs {
		if configs[i], err = b.newConfig(fmt.Sprint("server-", i+1),
			harness.ServerBlock(fmt.Sprint("bootstrap_expect = ", fleetServers))); err != nil {
			return nil, err
		}
		s.rpc, s.gossip = append(s.rpc, configs[i].RPCAddress()), append(s.gossip, configs[i].GossipAddress())
	}
	var starting errgroup.Group // no server is ready before it has found the others
	for i, conf := range configs {
		conf.Join, conf.LogLevel = s.gossip, "warn"
		starting.Go(func() (err error) {
			s.servers[i], err = b.startConfig(ctx, conf)
			return err
		})
	}
	return s, starting.Wait()
}

// findLeader returns the index of the server that leads.
func (s *simCluster) findLeader(ctx context.Context) (int, error) {
	leader := -1
	for leader < 0 { // there is no leader during an election
		var address string
		if err := s.servers[0].retry(ctx, func() (err error) { address, err = s.servers[0].api.Leader(ctx); return err }); err != nil {
			return 0, fmt.Errorf("query the leader: %w", err)
		}
		leader = slices.Index(s.rpc, address)
	}
	return leader, nil
}

// startSimCluster starts three servers and the clients, and waits until every client has a session.
func (b *bench) startSimCluster(ctx context.Context) (_ *simCluster, err error) {
	s, err := b.startServers(ctx)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.stop()
		}
	}()
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	ready := make(chan error, fleetProcesses)
	clients := b.fleetSize()
	for i := range fleetProcesses {
		first, next := clients*i/fleetProcesses, clients*(i+1)/fleetProcesses
		dir, err := os.MkdirTemp(b.root, "fleet-")
		if err != nil {
			return nil, fmt.Errorf("create a directory: %w", err)
		}
		c := fleet.Config{
			First: first, Count: next - first, Gossiping: min(fleetGossiping/fleetProcesses, next-first), Servers: s.rpc, Join: s.gossip,
			Dir:  dir,
			Work: fleet.Work{Mean: fleetMeanDuration, FailureRate: fleetFailureRate, Slots: fleetSlots},
		}
		cmd := exec.Command(self, fleetArgument)
		if b.profileDir != "" {
			cmd.Args = append(cmd.Args, filepath.Join(b.profileDir, fmt.Sprintf("clients-%d.prof", i+1)))
		}
		cmd.Stderr = os.Stderr
		// A thousand machines would each have their own scheduler and heap; these clients share two CPUs with the
		// servers.
		cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400")
		in, err := cmd.StdinPipe()
		if err != nil {
			return nil, fmt.Errorf("start clients: %w", err)
		}
		out, err := cmd.StdoutPipe()
		if err != nil {
			return nil, fmt.Errorf("start clients: %w", err)
		}
		if err := cmd.Start(); err != nil {
			return nil, fmt.Errorf("start clients: %w", err)
		}
		s.clients, s.stdins = append(s.clients, cmd), append(s.stdins, in)
		if err := json.NewEncoder(in).Encode(c); err != nil {
			return nil, fmt.Errorf("start clients: %w", err)
		}
		go func() {
			if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
				ready <- fmt.Errorf("clients %d to %d ended: %q, %w", first, next-1, line, err)
				return
			}
			ready <- nil
		}()
	}
	for range fleetProcesses {
		select {
		case err := <-ready:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the clients: %w", context.Cause(ctx))
		}
	}
	return s, nil
}

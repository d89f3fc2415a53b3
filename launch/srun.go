package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// stepTimeout is how long srun may take to end its step after SIGTERM.
const stepTimeout = 5 * time.Second

// ErrAllocationEnded is the error of [Srun.Start] once the allocation was cancelled or has reached its time limit.
var ErrAllocationEnded = errors.New("the allocation has ended")

// Allocation is the Slurm job in which this process runs.
type Allocation struct {
	ID   string
	CPUs []int // of each node
}

// CurrentAllocation returns the allocation of this process, or nil.
func CurrentAllocation() (*Allocation, error) {
	a := &Allocation{ID: os.Getenv("SLURM_JOB_ID")}
	if a.ID == "" {
		return nil, nil
	}
	if components, _ := strconv.Atoi(os.Getenv("SLURM_HET_SIZE")); components > 1 { // it is unset in other jobs
		return nil, fmt.Errorf("cannot run tasks in Slurm job %q: it is heterogeneous, with %d components", a.ID, components)
	}
	list := os.Getenv("SLURM_JOB_CPUS_PER_NODE") // as in 72(x2),36
	for group := range strings.SplitSeq(list, ",") {
		first, repeat, repeated := strings.Cut(strings.TrimSuffix(group, ")"), "(x")
		if !repeated {
			repeat = "1"
		}
		cpus, err := strconv.ParseUint(first, 10, 15)
		nodes, repeatErr := strconv.ParseUint(repeat, 10, 15)
		if err != nil || repeatErr != nil || cpus == 0 || nodes == 0 {
			return nil, fmt.Errorf("read the size of Slurm job %q: SLURM_JOB_CPUS_PER_NODE is %q", a.ID, list)
		}
		a.CPUs = append(a.CPUs, slices.Repeat([]int{int(cpus)}, int(nodes))...)
	}
	return a, nil
}

// ended reports whether Slurm confirms that the allocation is over.
func (a *Allocation) ended(ctx context.Context) bool {
	out, err := control(ctx, "squeue", "--noheader", "--all", "--states=all", "--jobs="+a.ID, "--format=%T")
	if err != nil {
		return strings.Contains(err.Error(), "Invalid job id") // it is forgotten; squeue has no exit code for that
	}
	return slices.Contains([]string{"COMPLETING", "COMPLETED", "CANCELLED", "FAILED", "TIMEOUT", "NODE_FAIL", "PREEMPTED", "DEADLINE",
		"OUT_OF_MEMORY"}, strings.TrimSpace(out))
}

// Srun is the launcher that starts one job step on each node of an allocation. Close must follow.
type Srun struct {
	Slurm      *Slurm // describes the clients
	Allocation Allocation

	mu    sync.Mutex
	steps []*step
}

type step struct {
	Launch
	node int // its index in the allocation
	kill context.CancelFunc
	done chan struct{}
}

// Start implements Launcher.
func (s *Srun) Start(ctx context.Context) (string, error) {
	if err := s.Slurm.writeFiles(ctx); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(s.steps, func(x *step) bool { return x.State != Running }) && s.Allocation.ended(ctx) {
		return "", ErrAllocationEnded
	}
	node := s.freeNode()
	if node < 0 {
		return "", errors.New("each node of the allocation has a client")
	}
	gpus, err := s.Allocation.gpuOptions(ctx, node)
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("%s-%d", s.Allocation.ID, len(s.steps))
	log, err := os.Create(filepath.Join(s.Slurm.Dir, name+".log"))
	if err != nil {
		return "", err
	}
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	options := []string{"--nodes=1", "--ntasks=1", "--ntasks-per-node=1", fmt.Sprint("--relative=", node),
		fmt.Sprint("--cpus-per-task=", s.Allocation.CPUs[node]), "--cpu-bind=none", "--mpi=none", "--export=ALL", "--input=none",
		"--job-name=" + s.Slurm.Group}
	cmd := exec.CommandContext(life, "srun", slices.Concat(options, gpus, s.Slurm.oomArgs(ctx),
		[]string{"/bin/bash", "-c", s.Slurm.script(name)})...)
	cmd.Env = srunEnv()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.WaitDelay = stepTimeout
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	detach(cmd)
	if err := cmd.Start(); err != nil {
		kill()
		return "", errors.Join(fmt.Errorf("srun: %w", err), log.Close())
	}
	x := &step{Launch: Launch{Name: name, State: Running}, node: node, kill: kill, done: make(chan struct{})}
	s.steps = append(s.steps, x)
	go func() {
		defer close(x.done)
		defer log.Close()
		defer kill()
		err := cmd.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		x.State = Done
		if err != nil {
			x.State, x.Message = Failed, fmt.Sprintf("srun: %v: %s", err, fileTail(log, ""))
		}
	}()
	return name, nil
}

// freeNode returns the node without a client that was tried least often, or -1.
func (s *Srun) freeNode() int {
	attempts, busy := map[int]int{}, map[int]bool{}
	for _, x := range s.steps {
		attempts[x.node]++
		busy[x.node] = x.State == Running
	}
	best := -1
	for node := range s.Allocation.CPUs {
		if !busy[node] && (best < 0 || attempts[node] < attempts[best]) {
			best = node
		}
	}
	return best
}

// List implements Launcher.
func (s *Srun) List(context.Context) (list []Launch, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.steps {
		list = append(list, x.Launch)
	}
	return list, nil
}

// Cancel implements Launcher. No step is ever queued.
func (*Srun) Cancel(context.Context, string) error { return nil }

// Close ends the steps, and waits for them. It must not be called concurrently with Start.
func (s *Srun) Close() {
	for _, x := range s.steps {
		x.kill()
	}
	for _, x := range s.steps {
		<-x.done
	}
}

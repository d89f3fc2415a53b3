package slurm

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// idleTimeout is how long an allocation is kept without work. It bridges the jobs of a pipeline and the delay before a retry.
	idleTimeout = time.Minute
	// forever stands for no limit where a pool or a token needs one.
	forever = 365 * 24 * time.Hour
	// clientMemory is requested for the client, besides the memory of its tasks.
	clientMemory = 256 << 20
	// slowestCore converts the cpu of a jobspec to cores, as the template of a pool does.
	slowestCore = 2000 // MHz
	// anyMemory is the memory of a template when Slurm decides it.
	anyMemory = 1 << 44
)

// largestTask returns what a node needs to run any one task.
func largestTask(t target.Task, jobs []*sheaf.Job) sheaf.PoolNode {
	n := sheaf.PoolNode{Cores: max(t.Cores, 1), Memory: max(t.Memory, t.MaxMemory), Drivers: []string{cmp.Or(t.Driver, "exec")}}
	gpus := t.GPUs
	for _, job := range jobs {
		for _, task := range job.Tasks() {
			r := task.Resources
			n.Cores = max(n.Cores, r.Cores, (r.CPU+slowestCore-1)/slowestCore)
			n.Memory = max(n.Memory, job.Retry.MaxMemory)
			if r.Memory != jobspec.DefaultMemory { // otherwise the site's default applies, as it does to a command
				n.Memory = max(n.Memory, r.Memory)
			}
			for _, d := range r.Devices {
				gpus = max(gpus, d.Count)
			}
			if !slices.Contains(n.Drivers, task.Driver) {
				n.Drivers = append(n.Drivers, task.Driver)
			}
		}
	}
	if gpus > 0 {
		n.Devices = []sheaf.PoolDevice{{Kind: target.GPUKind, Count: gpus}}
	}
	return n
}

// describePool returns the pool, and what each job requests: room for one task, unless -sbatch has more cores.
func describePool(settings target.Settings, f *flags, jobs []*sheaf.Job) (p sheaf.Pool, node sheaf.PoolNode, err error) {
	node = largestTask(settings.Task, jobs)
	p = sheaf.Pool{Name: name, Max: cmp.Or(f.nodes, settings.Jobs, defaultNodes), Lifetime: sheaf.Duration(f.walltime),
		Idle: sheaf.Duration(idleTimeout)}
	cores := node.Cores
	if a := f.allocation; a != nil {
		p.Max = len(a.CPUs)
		p.Lifetime, p.Idle = 0, sheaf.Duration(forever)
		node.Cores = slices.Min(a.CPUs)
		if node.Cores < cores {
			return p, node, exit.Errorf(exit.Unplaced, "a task needs %d cores, but this Slurm job has only %d on a node\n"+
				"request more with salloc -c %[1]d or sbatch -c %[1]d", cores, node.Cores)
		}
	} else if value, ok := f.sbatchOption("-c", "--cpus-per-task"); ok {
		node.Cores, err = strconv.Atoi(value)
		if err != nil || node.Cores < cores {
			return p, node, exit.Usagef("-sbatch: --cpus-per-task %q: must be at least %d, the cores of a task", value, cores)
		}
	}
	if node.Memory > 0 {
		forAllSlots := cmp.Or(settings.Task.Memory, node.Memory) * sheaf.Size(node.Cores/cores)
		node.Memory = max(node.Memory, forAllSlots) + clientMemory
	}
	p.Node = node
	p.Node.Memory, p.Node.Sources = cmp.Or(node.Memory, anyMemory), []string{"file:///", "https://*", "s3://*", "gs://*"}
	return p, node, nil
}

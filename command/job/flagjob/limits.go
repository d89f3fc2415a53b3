package flagjob

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// limitFlags limit a job's tasks. Each replaces the setting of a jobspec.
type limitFlags struct {
	memory      string
	maxMemory   string
	disk        string
	cores       int
	parallelism int
	timeout     time.Duration
	retries     int
}

func (l *limitFlags) bind(f *pflag.FlagSet) {
	f.StringVar(&l.memory, "memory", "", "`SIZE` of the memory for each task, for example 2G; default: what the node has free")
	f.StringVar(&l.maxMemory, "max-memory", "", "double the memory up to this `SIZE` for partitions that are killed for memory")
	f.StringVar(&l.disk, "disk", "", "`SIZE` of the disk space for each task, for example 10G; default: half of the node's")
	f.IntVar(&l.cores, "cores", 0, "reserve `N` cores for each task, whatever their clock; default: one for each task that computes")
	f.IntVar(&l.parallelism, "j", 0, "run at most `N` tasks concurrently; default: one for each core, and more if they wait")
	f.DurationVar(&l.timeout, "task-timeout", 0,
		"kill a task that runs longer than this `DURATION`; it counts as failed; default: no limit")
	f.IntVar(&l.retries, "retries", 0, "run a failed partition up to `N` more times; default: 2")
}

// apply changes the job by the flags that are set. The caller checks the job.
func (l *limitFlags) apply(j *sheaf.Job, flags *pflag.FlagSet) error {
	if l.memory != "" {
		size, err := ParseSize("memory", l.memory)
		if err != nil {
			return err
		}
		j.Task.Resources.Memory = size
		j.Task.Resources.State("memory")
	}
	if l.maxMemory != "" {
		size, err := ParseMemory("max-memory", l.maxMemory)
		if err != nil {
			return err
		}
		j.Retry.MaxMemory = size
	}
	if l.disk != "" {
		size, err := ParseSize("disk", l.disk)
		if err != nil {
			return err
		}
		j.Task.Resources.Disk = size
		j.Task.Resources.State("disk")
	}
	if flags.Changed("cores") {
		if l.cores < 1 {
			return exit.Usagef("-cores %d: must be at least 1", l.cores)
		}
		j.Task.Resources.Cores = l.cores
	}
	if flags.Changed("j") {
		if l.parallelism < 1 {
			return exit.Usagef("-j %d: must be at least 1", l.parallelism)
		}
		j.Parallelism = &sheaf.Parallelism{Constant: l.parallelism}
	}
	if flags.Changed("task-timeout") {
		if l.timeout <= 0 {
			return exit.Usagef("-task-timeout %s: must be more than 0", l.timeout)
		}
		j.Task.Timeout = sheaf.Duration(l.timeout)
	}
	if flags.Changed("retries") {
		if l.retries < 0 {
			return exit.Usagef("-retries %d: must not be negative", l.retries)
		}
		j.Retry.Attempts = l.retries + 1
	}
	jobspec.SettleUnstated(j)
	return nil
}

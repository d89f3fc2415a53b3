// Package slurm runs tasks in place on the nodes of Slurm jobs. They get the caller's variables and umask from Slurm, as any job does.
package slurm

import (
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/ignored"
)

// name is the value of -on, and the name of the pool.
const name = "slurm"

// Kind adds the flags of this target, and returns its row.
func Kind(set *pflag.FlagSet) target.Kind {
	f := new(flags)
	f.bind(set)
	return target.Kind{
		Traits: target.Traits{Name: name, Remote: true, SharedFS: true, Inherits: true},
		Flags:  []string{"nodes", "walltime", "sbatch", "advertise"},
		New: func(env target.Env, settings target.Settings, _ string) (target.Target, error) {
			if err := f.check(settings.Task.Timeout); err != nil {
				return nil, err
			}
			if f.allocation != nil {
				ignored.InSlurmJob.Warn(env.UI, env.Flags)
			}
			s := &supplier{ui: env.UI, status: env.Status, settings: settings, flags: f, hiddenDir: env.HiddenDir}
			return &target.Temporary{Env: env, Supply: s.supply, ReportsWaiting: true, Size: s.size,
				ShareDirs: func(dirs []string) { s.sharedDirs.Store(&dirs) }}, nil
		},
	}
}

// size returns how many tasks of a command all allocations run at a time.
func (s *supplier) size() int {
	p, _, _ := describePool(s.settings, s.flags, nil) // supply reports the error
	return max(p.Max*(p.Node.Cores/s.settings.Task.Cores), 1)
}

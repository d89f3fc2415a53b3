package run

import (
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// gpuKind is the kind of device that -gpus requests.
	gpuKind = "nvidia.com/gpu"
	// maxJobs limits -j and -cores. Each task is a process, and few systems allow a user more.
	maxJobs = 4096
)

// taskFlags say where tasks run and what each gets.
type taskFlags struct {
	on            string
	binaries      []string
	jobs          int
	cores, gpus   int
	memoryText    string
	maxMemoryText string
	envText       []string

	memory    sheaf.Size // 0 means no limit
	maxMemory sheaf.Size
	env       map[string]string
}

func (f *taskFlags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.on, "on", localName, "`TARGET` that runs the tasks: local, ssh:HOST,HOST, slurm or cluster")
	flags.StringArrayVar(&f.binaries, "agent-binary", nil,
		"with -on ssh: the agent's `FILE` for hosts of another architecture; may be repeated")
	flags.IntVar(&f.jobs, "j", 0, "run `N` tasks concurrently, on all nodes together; default: one per core")
	flags.IntVar(&f.cores, "cores", 1, "reserve `N` cores for each task")
	flags.IntVar(&f.gpus, "gpus", 0, "give each task `N` GPUs of its own")
	flags.StringVar(&f.memoryText, "memory", "", "kill a task that uses more memory than this `SIZE`, such as 2G; default: no limit")
	flags.StringVar(&f.maxMemoryText, "max-memory", "",
		"run tasks that exceed -memory (default here: 512MiB) again with twice as much, up to this `SIZE`")
	flags.StringArrayVar(&f.envText, "env", nil, "set `NAME=VALUE` for the tasks; with -on, a NAME alone sends your value")
}

func (f *taskFlags) check(ui *output.UI, flags *pflag.FlagSet) error {
	switch {
	case flags.Changed("j") && (f.jobs < 1 || f.jobs > maxJobs):
		return exit.Usagef("-j %d: must be 1 to %s", f.jobs, output.Comma(maxJobs))
	case f.cores < 1 || f.cores > maxJobs:
		return exit.Usagef("-cores %d: must be 1 to %s", f.cores, output.Comma(maxJobs))
	case f.gpus < 0:
		return exit.Usagef("-gpus %d: must not be negative", f.gpus)
	}
	if len(f.binaries) > 0 && !strings.HasPrefix(f.on, sshPrefix) {
		ui.Warnf("-agent-binary has no effect without -on ssh:HOST")
	}
	if err := f.checkMemory(ui); err != nil {
		return err
	}
	return f.checkEnv(ui)
}

// checkEnv parses -env. A bare name asks for the caller's value, which local tasks inherit anyway.
func (f *taskFlags) checkEnv(ui *output.UI) error {
	f.env = map[string]string{}
	for _, v := range f.envText {
		name, value, assigned := strings.Cut(v, "=")
		if name == "" {
			return exit.Usagef("-env %q: write it as NAME=VALUE", v)
		}
		if !assigned {
			if _, set := os.LookupEnv(name); !set {
				ui.Warnf("-env %s has no effect: the variable is not set", output.Escape(name))
			}
			continue
		}
		if earlier, ok := f.env[name]; ok && earlier != value {
			ui.Warnf("-env sets %s more than once, and only the last value counts", output.Escape(name))
		}
		f.env[name] = value
	}
	return nil
}

// devices returns the devices of each task.
func (f *taskFlags) devices() []sheaf.Device {
	if f.gpus == 0 {
		return nil
	}
	return []sheaf.Device{{Name: gpuKind, Count: f.gpus}}
}

package request

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxJobs limits -j and -cores. Each task is a process, and few systems allow a user more.
	maxJobs = 4096
	// minRate and maxRate bound the number in -rate, so that its interval is a valid duration.
	minRate, maxRate = 1e-3, 1e9
	// initialMemory is the limit that -max-memory starts with, unless -memory is set. Most commands need less, and few machines have less
	// for each core.
	initialMemory sheaf.Size = 512 << 20
)

// Tasks says how many tasks run concurrently, and what each gets.
type Tasks struct {
	Jobs        int // 0 lets the target decide
	Cores, GPUs int
	Memory      sheaf.Size // 0 means no limit
	MaxMemory   sheaf.Size

	StartInterval time.Duration // from -rate; 0 means no limit
	rateText      string

	MemoryText, MaxMemoryText string // as typed, for messages

	EnvArgs []string          // the values of -env: NAME or NAME=VALUE
	Env     map[string]string // those that have a value
}

func (f *Tasks) bind(flags *pflag.FlagSet) {
	flags.IntVar(&f.Jobs, "j", 0, "run `N` tasks concurrently, on all nodes together; default: one per core")
	flags.StringVar(&f.rateText, "rate", "", "start at most this `RATE` of tasks, retries included, such as 20/s, 100/m or 500/h")
	flags.IntVar(&f.Cores, "cores", 1, "reserve `N` cores for each task")
	flags.IntVar(&f.GPUs, "gpus", 0, "give each task `N` GPUs of its own")
	flags.StringVar(&f.MemoryText, "memory", "", "kill a task that uses more memory than this `SIZE`, such as 2G; default: no limit")
	flags.StringVar(&f.MaxMemoryText, "max-memory", "",
		"run tasks that exceed -memory (default here: 512MiB) again with twice as much, up to this `SIZE`")
	flags.StringArrayVar(&f.EnvArgs, "env", nil, "set `NAME=VALUE` for the tasks; with -on, a NAME alone sends your value")
}

func (f *Tasks) check(ui *output.UI, flags *pflag.FlagSet) error {
	switch {
	case flags.Changed("j") && (f.Jobs < 1 || f.Jobs > maxJobs):
		return exit.Usagef("-j %d: must be 1 to %s", f.Jobs, phrase.Comma(maxJobs))
	case f.Cores < 1 || f.Cores > maxJobs:
		return exit.Usagef("-cores %d: must be 1 to %s", f.Cores, phrase.Comma(maxJobs))
	case f.GPUs < 0:
		return exit.Usagef("-gpus %d: must not be negative", f.GPUs)
	}
	if err := f.checkMemory(ui); err != nil {
		return err
	}
	if err := f.checkRate(); err != nil {
		return err
	}
	return f.checkEnv(ui)
}

// checkRate parses -rate.
func (f *Tasks) checkRate() error {
	if f.rateText == "" {
		return nil
	}
	number, unit, _ := strings.Cut(f.rateText, "/")
	period := map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour}[unit]
	count, err := strconv.ParseFloat(number, 64)
	isInRange := count >= minRate && count <= maxRate // false for NaN
	if err != nil || period == 0 || !isInRange {
		return exit.Usagef("-rate %q: write a number of tasks for each second, minute or hour, such as 20/s, 100/m or 500/h", f.rateText)
	}
	f.StartInterval = time.Duration(float64(period) / count)
	return nil
}

// checkMemory parses -memory and -max-memory.
func (f *Tasks) checkMemory(ui *output.UI) (err error) {
	if f.MemoryText != "" {
		if f.Memory, err = flagjob.ParseSize("memory", f.MemoryText); err != nil {
			return err
		}
		if f.Memory == 0 {
			ignored.ZeroValue.WarnOf(ui, "-memory")
		}
	}
	if f.MaxMemoryText == "" {
		return nil
	}
	f.MaxMemory, err = flagjob.ParseMemory("max-memory", f.MaxMemoryText)
	if err == nil && f.Memory == 0 {
		f.Memory = min(initialMemory, f.MaxMemory)
		f.MemoryText = f.Memory.String()
	}
	return err
}

// checkEnv parses -env. A bare name asks for the caller's value, which local tasks inherit anyway.
func (f *Tasks) checkEnv(ui *output.UI) error {
	f.Env = map[string]string{}
	for _, v := range f.EnvArgs {
		name, value, assigned := strings.Cut(v, "=")
		if name == "" {
			return exit.Usagef("-env %q: write it as NAME=VALUE", v)
		}
		if !assigned {
			if _, set := os.LookupEnv(name); !set {
				ignored.UnsetVariable.WarnOf(ui, "-env "+phrase.Escape(name))
			}
			continue
		}
		if earlier, ok := f.Env[name]; ok && earlier != value {
			ui.Warnf("-env sets %s more than once, and only the last value counts", phrase.Escape(name))
		}
		f.Env[name] = value
	}
	return nil
}

// Devices returns the devices of each task.
func (f *Tasks) Devices() []sheaf.Device {
	if f.GPUs == 0 {
		return nil
	}
	return []sheaf.Device{{Name: target.GPUKind, Count: f.GPUs}}
}

// Forwards reports whether -env names a variable without a value, so that tasks get that of the caller.
func (f *Tasks) Forwards(name string) bool { return slices.Contains(f.EnvArgs, name) }

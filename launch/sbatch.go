package launch

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// SbatchOption returns the last value of an option among the arguments of sbatch. An option without a short form repeats its long one.
func SbatchOption(args []string, short, long string) (value string, found bool) {
	for i, word := range args {
		if word == short || word == long {
			value, found = "", true
			if i+1 < len(args) {
				value = args[i+1]
			}
		} else if rest, ok := strings.CutPrefix(word, long+"="); ok {
			value, found = rest, true
		} else if rest, ok := strings.CutPrefix(word, short); ok && short != long {
			value, found = rest, true
		}
	}
	return value, found
}

// sbatchArgs returns the arguments of sbatch. Later ones override earlier ones.
func (s *Slurm) sbatchArgs() []string {
	args := []string{"--no-requeue", "--chdir=" + s.Dir}
	t := s.Template
	if t.Cores > 0 && !s.hasOption("--cpus-per-gpu") {
		args = append(args, fmt.Sprintf("--cpus-per-task=%d", t.Cores))
	}
	if t.Memory > 0 && !s.hasOption("--mem", "--mem-per-cpu", "--mem-per-gpu") {
		args = append(args, fmt.Sprintf("--mem=%dM", (t.Memory+1<<20-1)>>20))
	}
	if s.Lifetime > 0 {
		args = append(args, fmt.Sprintf("--time=%.0f", math.Ceil(s.Lifetime.Minutes())))
	}
	return slices.Concat(args, s.Sbatch, s.gpuArgs(), []string{"--parsable", "--nodes=1", "--ntasks=1", "--job-name=" + s.Group,
		"--output=" + filepath.Join(strings.ReplaceAll(s.Dir, "%", "%%"), "%j.log")})
}

// hasOption reports whether the user has set one of these long options.
func (s *Slurm) hasOption(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		_, found := SbatchOption(s.Sbatch, name, name)
		return found
	})
}

// setting returns the user's value of an option of sbatch: from the arguments, or else from its variable.
func (s *Slurm) setting(short, long string) string {
	if value, found := SbatchOption(s.Sbatch, short, long); found {
		return value
	}
	return os.Getenv("SBATCH_" + strings.ToUpper(strings.ReplaceAll(long[len("--"):], "-", "_")))
}

// gpuResource matches a list of generic or trackable resources that has GPUs.
var gpuResource = lazy.Regexp(`(^|,)(gres[:/])?gpu([:=,]|$)`)

// gpuArgs requests the template's GPUs, unless the user has requested some. Only the last --gres counts, so it includes the user's.
func (s *Slurm) gpuArgs() []string {
	gpus := 0
	for _, d := range s.Template.Devices {
		if strings.HasSuffix(d.Kind, "/gpu") {
			gpus += d.Count
		}
	}
	if gpus == 0 || s.requestsGPUs() {
		return nil
	}
	request := fmt.Sprintf("gpu:%d", gpus)
	others := s.setting("--gres", "--gres")
	if others != "" && !strings.EqualFold(others, "none") {
		request = others + "," + request
	}
	return []string{"--gres=" + request}
}

func (s *Slurm) requestsGPUs() bool {
	if s.setting("-G", "--gpus") != "" {
		return true
	}
	for _, option := range []string{"--gpus-per-node", "--gpus-per-socket", "--gpus-per-task"} {
		if s.setting(option, option) != "" {
			return true
		}
	}
	return gpuResource.MatchString(s.setting("--gres", "--gres")) ||
		gpuResource.MatchString(s.setting("--tres-per-task", "--tres-per-task"))
}

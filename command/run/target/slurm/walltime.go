package slurm

import (
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/launcher"
)

// startMargin is allowed for a client to start and join.
const startMargin = 5 * time.Second

// slurmTime matches the formats of sbatch --time. The days are bounded so that they fit into a duration.
var slurmTime = regexp.MustCompile(`^(?:(\d{1,4})-)?(\d{1,6}(?::\d{1,6}){0,2})$`)

// walltime is a flag for a duration, which also accepts Slurm's formats.
type walltime time.Duration

func (*walltime) Type() string { return "duration" }

func (w *walltime) String() string {
	if *w == 0 {
		return "0" // so that the help shows no default
	}
	return time.Duration(*w).String()
}

// longestTimeout returns the longest timeout of a task that a new job with this limit accepts.
func (w *walltime) longestTimeout() time.Duration {
	limit := (time.Duration(*w) + time.Minute - 1).Truncate(time.Minute) // Slurm rounds up
	return min(time.Duration(*w), limit-min(launcher.StopMargin, limit/4)) - startMargin
}

func (w *walltime) Set(text string) error {
	var days time.Duration
	if match := slurmTime.FindStringSubmatch(text); match != nil {
		fields, units := strings.Split(match[2], ":"), "hms"
		if match[1] == "" && len(fields) < len(units) {
			units = "ms"
		}
		days, _ = time.ParseDuration("0" + match[1] + "h") // it has only digits
		days, text = 24*days, ""
		for i, field := range fields {
			text += field + units[i:i+1]
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return errors.New("write a duration such as 2h, or a time of Slurm such as 02:00:00 or 1-12")
	}
	*w = walltime(days + d)
	return nil
}

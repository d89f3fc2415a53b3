package slurm

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// startMargin is allowed for a client to start and join.
const startMargin = 5 * time.Second

// slurmTime matches the formats of sbatch --time. The days are bounded so that they fit into a duration.
var slurmTime = lazy.Regexp(`^(?:(\d{1,4})-)?(\d{1,6}(?::\d{1,6}){0,2})$`)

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
	stopMargin := min(localexec.StopMargin, limit/4)                     // a client stops this long before its job ends
	return min(time.Duration(*w), limit-stopMargin) - startMargin
}

func (w *walltime) Set(text string) error {
	d, ok := parseSlurmTime(text)
	if ok {
		*w = walltime(d)
		return nil
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return errors.New("write a duration such as 2h, or a Slurm time such as 02:00:00 or 1-12")
	}
	*w = walltime(d)
	return nil
}

// parseSlurmTime parses M, M:S, H:M:S, D-H, D-H:M and D-H:M:S.
func parseSlurmTime(text string) (d time.Duration, ok bool) {
	match := slurmTime.FindStringSubmatch(text)
	if match == nil {
		return 0, false
	}
	days, fields := match[1], strings.Split(match[2], ":")
	units := []time.Duration{time.Hour, time.Minute, time.Second}
	if days != "" {
		fields = slices.Insert(fields, 0, days)
		units = slices.Insert(units, 0, 24*time.Hour)
	} else if len(fields) < len(units) {
		units = units[1:]
	}
	for i, field := range fields {
		n, _ := strconv.Atoi(field) // it has at most six digits
		d += time.Duration(n) * units[i]
	}
	return d, true
}

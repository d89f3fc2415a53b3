package run

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRetries follows from the most attempts that a job may have.
const maxRetries = 99

// failureFlags say when a task has failed, and what follows.
type failureFlags struct {
	retries                     int
	checkpoint                  bool
	timeout                     time.Duration
	tolerateText, stopAfterText string

	policy sheaf.Failure
}

func (f *failureFlags) bind(flags *pflag.FlagSet) {
	flags.IntVar(&f.retries, "retries", 0, "run a failed task up to `N` more times; default: 0")
	flags.BoolVar(&f.checkpoint, "checkpoint", false, "give each task $SHEAF_CHECKPOINT_DIR, which a retry or -resume finds as it was left")
	flags.DurationVar(&f.timeout, "timeout", 0,
		"kill a task that runs longer than this `DURATION`, such as 90s; it counts as failed; default: no limit")
	flags.StringVar(&f.tolerateText, "tolerate", "", "exit with code 0 if at most `N` tasks fail, or a share such as 1%")
	flags.StringVar(&f.stopAfterText, "stop-after", "", "stop the run once `N` tasks have failed, or more than a share such as 1%")
}

func (f *failureFlags) check(flags *pflag.FlagSet) (err error) {
	switch {
	case f.retries < 0 || f.retries > maxRetries:
		return exit.Usagef("-retries %d: must be 0 to %d", f.retries, maxRetries)
	case flags.Changed("timeout") && f.timeout <= 0:
		return exit.Usagef("-timeout %s: must be more than 0", f.timeout)
	}
	if f.tolerateText != "" {
		if f.policy.Tolerate, err = parseThreshold("tolerate", f.tolerateText); err != nil {
			return err
		}
	}
	if f.stopAfterText == "" {
		return nil
	}
	limit, err := parseThreshold("stop-after", f.stopAfterText)
	limit.Count = max(limit.Count-1, 0) // a job stops when more than its limit have failed
	f.policy.StopAfter = &limit
	return err
}

func parseThreshold(flag, value string) (sheaf.Threshold, error) {
	t, err := sheaf.ParseThreshold(value)
	if err != nil {
		return t, exit.Usagef("-%s %q: write a number of tasks, or a share such as 1%%", flag, value)
	}
	return t, nil
}

// apply sets a job's failure handling.
func (f *failureFlags) apply(job *sheaf.Job) {
	job.Failure, job.Task.Timeout = f.policy, sheaf.Duration(f.timeout)
	job.Retry.Attempts, job.Backups = f.retries+1, false
	if f.checkpoint {
		job.Task.Checkpoint, job.Task.KillTimeout = true, sheaf.Duration(checkpointGrace)
	}
}

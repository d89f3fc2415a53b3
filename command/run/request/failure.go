package request

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRetries follows from the most attempts that a job may have.
const maxRetries = 99

// Failure says when a task has failed, and what follows.
type Failure struct {
	Retries    int
	Checkpoint bool
	Timeout    time.Duration
	Policy     sheaf.Failure

	tolerateText, stopAfterText string
}

func (f *Failure) bind(flags *pflag.FlagSet) {
	flags.IntVar(&f.Retries, "retries", 0, "run a failed task up to `N` more times; default: 0")
	flags.BoolVar(&f.Checkpoint, "checkpoint", false, "give each task $SHEAF_CHECKPOINT_DIR, which a retry or -resume finds as it was left")
	flags.BoolVar(&f.Policy.KeepOutput, "keep-failed", false, "keep the files of failed tasks in a directory .sheaf-failed-TIME")
	flags.DurationVar(&f.Timeout, "timeout", 0,
		"kill a task that runs longer than this `DURATION`, such as 90s; it counts as failed; default: no limit")
	flags.StringVar(&f.tolerateText, "tolerate", "", "exit with code 0 if at most `N` tasks fail, or a share such as 1%")
	flags.StringVar(&f.stopAfterText, "stop-after", "", "stop the run once `N` tasks have failed, or more than a share such as 1%")
}

func (f *Failure) check(flags *pflag.FlagSet) (err error) {
	switch {
	case f.Retries < 0 || f.Retries > maxRetries:
		return exit.Usagef("-retries %d: must be 0 to %d", f.Retries, maxRetries)
	case flags.Changed("timeout") && f.Timeout <= 0:
		return exit.Usagef("-timeout %s: must be more than 0", f.Timeout)
	}
	if f.tolerateText != "" {
		if f.Policy.Tolerate, err = parseThreshold("tolerate", f.tolerateText); err != nil {
			return err
		}
	}
	if f.stopAfterText == "" {
		return nil
	}
	limit, err := parseThreshold("stop-after", f.stopAfterText)
	limit.Count = max(limit.Count-1, 0) // a job stops when more than its limit have failed
	f.Policy.StopAfter = &limit
	return err
}

func parseThreshold(flag, value string) (sheaf.Threshold, error) {
	t, err := sheaf.ParseThreshold(value)
	if err != nil {
		return t, exit.Usagef("-%s %q: write a number of tasks, or a share such as 1%%", flag, value)
	}
	return t, nil
}

// Apply sets a job's failure handling.
func (f *Failure) Apply(job *sheaf.Job) {
	job.Failure, job.Task.Timeout = f.Policy, sheaf.Duration(f.Timeout)
	job.Retry.Attempts, job.Backups = f.Retries+1, false
	if f.Checkpoint {
		job.Task.Checkpoint, job.Task.KillTimeout = true, sheaf.Duration(target.CheckpointGrace)
	}
}

package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/sheaf"
)

// brokenPipe is the exit code of a shell whose command was killed by SIGPIPE.
const brokenPipe = 141

// describeFailure returns how a task ended and what to do about it, in terms of flags.
func (r *Runner) describeFailure(e api.Ended) (cause, hint string) {
	switch e.Failure {
	case sheaf.FailTimeout.String():
		return fmt.Sprintf("killed after -timeout %s", r.failureFlags.timeout), ""
	case sheaf.FailMemory.String():
		return r.taskFlags.describeMemoryKill()
	}
	if e.ExitCode == brokenPipe && slices.Contains(r.command.Typed(), "pipefail") {
		hint = "SIGPIPE: a reader such as head left the pipeline early; if that is intended, begin the script with set +o pipefail;"
	}
	if (e.ExitCode == notFound || strings.Contains(e.Reason, "is not in PATH")) && r.hasFixedPath() {
		hint = "tasks get a fixed PATH, not yours: if the nodes have the program elsewhere, add -env PATH=DIR:/usr/bin:/bin"
	}
	return cmp.Or(e.Reason, fmt.Sprintf("exit code %d", e.ExitCode)), hint
}

// hasFixedPath reports whether tasks search only the system's directories of a node for programs.
func (r *Runner) hasFixedPath() bool {
	_, ownPath := r.command.Env()["PATH"]
	return !r.inheritsVariables() && r.setupFlags.image.driver == "" && !ownPath && !slices.Contains(r.taskFlags.envText, "PATH")
}

// finish writes results.csv, prints the summary, and returns the outcome of the command. runErr is the error of the target.
func (c *collector) finish(ctx context.Context, runErr error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finished = true
	interrupted := ctx.Err() != nil && (runErr != nil || c.unfinished() > 0 || c.once() && c.counts.Failed > 0)
	if runErr != nil && !interrupted && c.counts.Succeeded+c.counts.Failed == 0 && !c.hasCheckpoints() {
		return runErr
	}
	if interrupted {
		runErr = nil
	}
	if c.table != nil {
		runErr = errors.Join(runErr, c.writeResults(c.table))
		if u := c.sender(); u != nil && u.tree != nil {
			u.tree.NoteResult(c.out.Path(resultsName))
		}
	}
	c.UI.WarnEscaped(c.runWarnings()...)
	c.warnAttempts()
	c.warnGaps()
	if u := c.sender(); u != nil && u.missed != nil {
		c.warnLines(u.missed.Warning())
	}
	if !c.once() {
		c.printSummary(interrupted)
	}
	closed := errors.Is(c.stdoutErr, syscall.EPIPE)
	switch {
	case interrupted:
		return &exit.Error{Code: exit.Interrupted, Err: runErr}
	case runErr != nil:
		return runErr
	case c.stdoutErr != nil && !closed:
		return fmt.Errorf("write to standard output: %w", c.stdoutErr)
	case closed && c.unfinished() > 0:
		return exit.Errorf(exit.Cancelled, "standard output was closed: the run was stopped")
	case c.once() && c.counts.Failed > 0:
		return c.taskOutcome()
	case c.summary.Error != "" && c.counts.Failed == 0:
		return exit.Errorf(exit.RunFailed, "%s", strings.TrimSpace(output.Indent(c.summary.Error, "  ")))
	case c.unfinished() > 0, len(c.commitErrors) > 0, c.counts.Failed > c.failureFlags.policy.Tolerate.Of(c.total()):
		return &exit.Error{Code: exit.RunFailed}
	}
	return nil
}

// total returns the number of partitions. For a staged list, only the run knows it.
func (c *collector) total() int {
	return max(c.counts.Total, c.summary.Partitions.Total, c.counts.Succeeded+c.counts.Failed)
}

func (c *collector) unfinished() int {
	return c.total() - c.counts.Succeeded - c.counts.Failed - c.counts.Reused
}

// taskOutcome returns the outcome of a command without items that has failed: that of its only task.
func (c *collector) taskOutcome() error {
	e := c.last
	cause, hint := c.describeFailure(e)
	message := strings.TrimSpace(output.Escape(cause) + "\n" + hint)
	switch err := c.commitErrors[e.Partition]; {
	case err != nil:
		return &exit.Error{Code: exit.RunFailed, Err: err}
	case e.Failure == sheaf.FailExit.String():
		return &exit.Error{Code: e.ExitCode, Msg: hint}
	case e.Failure == sheaf.FailTimeout.String():
		return &exit.Error{Code: exit.TimedOut, Msg: cause}
	case e.ExitCode > 0:
		return &exit.Error{Code: e.ExitCode, Msg: message}
	}
	return &exit.Error{Code: exit.RunFailed, Msg: message}
}

// printSummary prints what has failed or did not run, and the command that continues. A success is silent, except on a terminal.
func (c *collector) printSummary(interrupted bool) {
	w, total, unfinished := c.UI.Stderr, output.Comma(c.total()), c.unfinished()
	if c.counts.Failed > 0 {
		fmt.Fprintln(w, c.UI.Color(w, fmt.Sprintf("%s of %s failed", output.Comma(c.counts.Failed), total), output.Red))
		c.failures.print(w, func(partition int) string { return c.command.Render(c.plan, partition) })
		if hint := c.command.FailureHint(); hint != "" {
			c.UI.Notef("%s", hint)
		}
	}
	switch {
	case interrupted || unfinished > 0:
		state := "stopped"
		if interrupted {
			state = "interrupted"
		}
		fmt.Fprintf(w, "%s: %s of %s done\n", state, output.Comma(c.counts.Succeeded+c.counts.Reused), total)
		if c.summary.Error != "" && c.counts.Succeeded+c.counts.Failed == 0 { // no task could start
			break
		}
		if c.conflict != "" { // the same command would fail again
			break
		}
		if c.fromStdin { // a pasted command has no list on its stdin
			c.hintRerun("to continue", "-only-failed")
		} else {
			c.hintRerun("to continue", "-resume")
		}
	case c.conflict != "":
	case c.counts.Failed > 0:
		c.hintRerun("run only these again", "-only-failed")
	case output.IsTerminal(w) && c.total() > 0:
		c.UI.Hintf("%s of %s done", total, total)
	}
	if c.conflict != "" {
		c.UI.Notef("%s", c.conflict)
	}
}

// conflictHint returns how to avoid an error, if it is that two tasks have written one path.
func conflictHint(err error) string {
	if _, ok := errors.AsType[*project.ConflictError](err); ok {
		return "give each task its own file, as -o DIR and {out} do, or print to stdout and redirect that of `agent run`"
	}
	if errors.Is(err, errOtherUser) {
		return "leave out -shared-fs, so that the results come back as your files, or have the agents run as you"
	}
	if errors.Is(err, errSameOut) {
		return "give each task its own file: write to {out} itself or below it, or print to stdout and redirect that of `agent run`"
	}
	return ""
}

package report

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution/sharedfs"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

const fixedPathHint = "tasks get a fixed PATH, not yours: if the nodes have the program elsewhere, add -env PATH=DIR:/usr/bin:/bin"

// missedHint returns the remedy if an error is that a task has missed a file, and otherwise "".
func missedHint(err error) string {
	if missed, ok := errors.AsType[*deps.MissedError](err); ok {
		return missed.Hint()
	}
	return ""
}

// DescribeFailure returns how a task ended and what to do about it, in terms of flags. stderr is the end of what it has printed.
func DescribeFailure(w *workload.Work, e api.Ended, stderr string) (cause, hint string) {
	cause = cmp.Or(e.Reason, fmt.Sprintf("exit code %d", e.ExitCode))
	switch {
	case e.Failure == sheaf.FailTimeout.String():
		return fmt.Sprintf("killed after -timeout %s", w.Request.Failure.Timeout), ""
	case e.Failure == sheaf.FailMemory.String():
		return describeMemoryKill(&w.Request.Tasks)
	case e.ExitCode > 0:
		f := w.Command.Explain(w.Plan, e.Partition, cause, e.ExitCode, stderr)
		cause, hint = f.Cause, f.Hint
	}
	if e.ExitCode == workload.NotFound && hasFixedPath(w) {
		hint = fixedPathHint
	}
	return cause, cmp.Or(pathHint(w, e.Reason), hint)
}

// pathHint returns the remedy for a message of a node, if that says that it has not found the program.
func pathHint(w *workload.Work, message string) string {
	if strings.Contains(message, "is not in PATH") && hasFixedPath(w) {
		return fixedPathHint
	}
	return ""
}

// onHost names the host of a failure, if the run has several.
func onHost(e api.Ended) string {
	if e.Host == "" {
		return ""
	}
	return " (on " + e.Host + ")"
}

// describeMemoryKill returns the cause and the remedy for a task that was finally killed for memory.
func describeMemoryKill(f *request.Tasks) (cause, hint string) {
	switch {
	case f.Memory == 0:
		return "killed: the machine is out of memory", "run fewer tasks concurrently with -j"
	case f.MaxMemory > 0:
		return "killed: over -max-memory " + f.MaxMemoryText + ", or over what the machine has", "raise -max-memory"
	}
	return "killed: over -memory " + f.MemoryText, "raise -memory, or let it double as needed with -max-memory " + (8 * f.Memory).String()
}

// hasFixedPath reports whether tasks search only the system's directories of a node for programs.
func hasFixedPath(w *workload.Work) bool {
	req := w.Request
	if req.InheritsVariables() || req.Image.IsSet() || req.Tasks.Forwards("PATH") {
		return false
	}
	_, ownPath := w.Command.Env()["PATH"]
	return !ownPath
}

// conflictHint returns how to avoid an error, if it is that two tasks have written one path.
func conflictHint(err error) string {
	if _, ok := errors.AsType[*returned.ConflictError](err); ok {
		return phrase.RemedyOwnFile + ", or print to stdout and redirect that of `agent run`"
	}
	if errors.Is(err, sharedfs.ErrOtherUser) {
		return "leave out -shared-fs, so that the results come back as your files, or have the agents run as you"
	}
	if errors.Is(err, place.ErrSameOut) {
		return "give each task its own file: write to {out} itself or below it, or print to stdout and redirect that of `agent run`"
	}
	return ""
}

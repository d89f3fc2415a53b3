package execution

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// fillResult fills r from the driver's exit report for e. The client's reason for stopping an execution takes precedence over the
// driver's report: a task killed at its timeout died of a signal, but the signal is not the cause.
func fillResult(e *Execution, x *driverpb.Exited, r *Result) {
	r.ExitCode = x.ExitCode
	r.DurationMs = uint32(min(max(x.DurationMs, 0), math.MaxUint32))
	r.CPUMs = uint32(min(max(x.CpuMs, 0), math.MaxUint32))
	r.PeakKiB = uint32(min(max(x.PeakMemoryBytes, 0)>>10, math.MaxUint32))
	r.StartedMs = x.StartedUnixMs
	if r.StartedMs == 0 && !e.Started.IsZero() {
		r.StartedMs = e.Started.UnixMilli()
	}
	restartsUntraced := x.TraceAbort != "" && x.Error == "" && e.Stop == StopNone
	killedButWanted := e.Stop == StopKilled && (e.Run.Checkpoint || e.Run.finished) // for its checkpoint or its time
	restartsWithCopies := x.LostGroup && e.Run.MayRepeat && e.Stop == StopNone && !x.OutOfMemory &&
		!slices.Contains(e.Run.OnExit, int(x.ExitCode))
	if restartsUntraced || restartsWithCopies || e.Stop == StopEvicted || killedButWanted {
		r.evict(e)
		return
	}
	kind, msg := failureCause(e, x)
	childRanOutOfMemory := kind == sheaf.FailMemory && x.ExitCode == 0
	hasOwnExitCode := kind == sheaf.FailSignal || childRanOutOfMemory
	if hasOwnExitCode && slices.Contains(e.Run.OnExit, int(x.ExitCode)) {
		kind = sheaf.FailExit // the one kind whose code the servers look up in on_exit
	}
	if kind == sheaf.FailNone {
		r.Outcome = sheaf.OutcomeSucceeded
		return
	}
	r.fail(sheaf.OutcomeFailed, kind, msg)
	r.Ignored = kind == sheaf.FailExit && slices.Contains(e.Run.Ignore, int(x.ExitCode))
}

func failureCause(e *Execution, x *driverpb.Exited) (sheaf.FailureKind, string) {
	l := e.Run.Limits
	exitedCleanly := x.ExitCode == 0 && x.Signal == "" && x.Error == ""
	switch {
	case e.Stop == StopTimeout:
		return sheaf.FailTimeout, fmt.Sprintf("killed: over its timeout of %v", e.Run.Timeout)
	case e.Stop == StopDisk:
		return sheaf.FailDisk, fmt.Sprintf("killed: over its disk limit of %v (raise resources.disk)", l.Disk)
	case e.Stop == StopStdout:
		return sheaf.FailDisk, "killed: its stdout cannot be kept: " + e.stdoutErr
	case x.NotStarted && x.BadProgram && e.Run.SameProgram:
		return sheaf.FailPrepare, x.Error
	case x.NotStarted:
		return sheaf.FailDriver, "could not be started: " + cmp.Or(x.Error, "the driver gives no reason")
	case exitedCleanly && x.OutOfMemory && l.Memory == 0:
		return sheaf.FailMemory, "exit code 0, but one of its processes was killed: the node ran out of memory"
	case exitedCleanly && x.OutOfMemory:
		// For example one step of a pipeline, so that the rest of its output is missing.
		return sheaf.FailMemory,
			fmt.Sprintf("exit code 0, but one of its processes was killed over the memory limit of %v (raise resources.memory)", l.Memory)
	case exitedCleanly:
		return sheaf.FailNone, ""
	case x.OutOfMemory && l.Memory == 0:
		return sheaf.FailMemory, "killed: the node ran out of memory"
	case x.OutOfMemory:
		return sheaf.FailMemory, fmt.Sprintf("killed: over its memory limit of %v (raise resources.memory)", l.Memory)
	case x.OutOfPids:
		return sheaf.FailPids, fmt.Sprintf("failed at its limit of %d processes (exit code %d; raise resources.pids)", l.Pids, x.ExitCode)
	case x.Signal != "":
		msg := "ended by " + x.Signal
		if x.ExitCode > 0 {
			msg += fmt.Sprintf(" (exit code %d)", x.ExitCode)
		}
		return sheaf.FailSignal, msg + detailSuffix(cmp.Or(x.Error, signalCause(x.Signal)))
	case x.ExitCode > 0:
		return sheaf.FailExit, fmt.Sprintf("exit code %d", x.ExitCode) + detailSuffix(x.Error)
	default:
		return sheaf.FailDriver, cmp.Or(x.Error, "ended without an exit code")
	}
}

// signalCause returns a likely cause of a signal that the client has not sent, or "". Without a cgroup of its own, a task that the kernel
// kills for memory shows no more than the signal.
func signalCause(signal string) string {
	if signal == "SIGKILL" {
		return "it may have run out of memory"
	}
	return ""
}

func detailSuffix(s string) string {
	if s == "" {
		return ""
	}
	return ": " + s
}

// fail makes r a failure of the given kind.
func (r *Result) fail(o sheaf.Outcome, kind sheaf.FailureKind, msg string) {
	r.Outcome, r.Failure, r.Ignored = o, kind, false
	r.Digest = [32]byte{}
	if r.Text == nil {
		r.Text = &Text{}
	}
	r.Text.Message = Clip(msg, MaxMessage)
}

// Clip truncates s to at most limit bytes, at a rune boundary, and makes it valid UTF-8.
func Clip(s string, limit int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	return sheaf.Shorten(s, limit-len(sheaf.Ellipsis))
}

// LastLines returns the end of a log: at most MaxStderr bytes, from the start of a line if one starts there.
func LastLines(log []byte) string {
	s := strings.ToValidUTF8(string(log[max(0, len(log)-MaxStderr-64):]), "\uFFFD")
	if len(s) <= MaxStderr && len(log) <= MaxStderr {
		return s
	}
	s = s[max(0, len(s)-MaxStderr):]
	for len(s) > 0 && !utf8.RuneStart(s[0]) {
		s = s[1:]
	}
	if i := strings.IndexByte(s, '\n'); i >= 0 && i+1 < len(s) {
		return s[i+1:]
	}
	return s
}

// elapsedMs returns the time from a to b in milliseconds, 0 if a is not set.
func elapsedMs(a, b time.Time) uint32 {
	if a.IsZero() || b.Before(a) {
		return 0
	}
	return uint32(min(b.Sub(a).Milliseconds(), math.MaxUint32))
}

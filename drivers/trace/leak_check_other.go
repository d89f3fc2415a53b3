//go:build !amd64

package trace

import "golang.org/x/sys/unix"

// followsLeakChecks is false, so a task is aborted when it starts the helper of a leak check.
const followsLeakChecks = false

func clearUntraced(*unix.PtraceRegs) {}

func skipCall(*unix.PtraceRegs, int64) {}

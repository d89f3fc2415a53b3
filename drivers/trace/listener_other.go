//go:build !amd64

package trace

import "golang.org/x/sys/unix"

// On arm64 the kernel saves the result of an interrupted call before the tracer sees the signal, and decides by that copy.
const canRestartCalls = false

func wasInterrupted(*unix.PtraceRegs) bool { return false }

func forceRestart(*unix.PtraceRegs) {}

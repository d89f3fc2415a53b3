package drivers

import (
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

const (
	// signalExitBase is the number that shells add to a signal's number to make an exit code.
	signalExitBase = 128
	// unnamedSignalPrefix precedes the number of a signal without a name, such as the real-time ones.
	unnamedSignalPrefix = "signal "
	// trapSignal is the signal that a WebAssembly driver reports for a program that trapped.
	trapSignal = "trap"
)

// SignalName returns a signal's name as in [driverpb.Exited].
func SignalName(s syscall.Signal) string {
	if name := unix.SignalName(s); name != "" {
		return name
	}
	return unnamedSignalPrefix + strconv.Itoa(int(s))
}

// ExitCode returns the exit code of an execution. If a signal terminated it and the driver reports no code, the
// result is the code that a shell would report, so that a job's on_exit means the same with every driver. A
// trap counts as SIGABRT: abort() compiles to a trap.
func ExitCode(x *driverpb.Exited) int32 {
	signal := x.GetSignal()
	if x.GetExitCode() >= 0 || signal == "" {
		return x.GetExitCode()
	}
	number := int(unix.SignalNum(signal))
	switch digits, ok := strings.CutPrefix(signal, unnamedSignalPrefix); {
	case ok:
		number, _ = strconv.Atoi(digits) // 0 if it is not a number
	case signal == trapSignal:
		number = int(unix.SIGABRT)
	}
	if number <= 0 || number > 64 {
		return x.GetExitCode()
	}
	return signalExitBase + int32(number)
}

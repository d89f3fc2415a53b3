//go:build !amd64 && !arm64

package trace

import "golang.org/x/sys/unix"

// nativeArch is 0 where tasks are not traced.
const nativeArch = 0

var (
	emptyPathFlags map[uint32]uint32
	archHandlers   map[uint32]func(call)
	archOpeners    map[uint32]func(call) (name, uint64)
)

func decodeRegisters(*unix.PtraceRegs) (number uint32, args [6]uint64) { return 0, args }

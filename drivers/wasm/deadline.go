package wasm

import (
	"context"
	"encoding/binary"
	"math"

	"github.com/tetratelabs/wazero/api"
)

// The layout of a subscription of poll_oneoff.
const (
	subscriptionBytes                               = 48
	kindOffset, clockOffset, timeOffset, flagOffset = 8, 16, 24, 40
	clockKind, absoluteFlag                         = 0, 1
)

// withDeadlines returns a poll_oneoff that can wait until an absolute time, as Python's sleep does. wazero knows only durations, so the
// subscriptions have those for the time of the call.
func withDeadlines(poll, readClock api.FunctionDefinition) api.GoModuleFunc {
	callPoll, callClock := poll.GoFunction().(api.GoModuleFunction), readClock.GoFunction().(api.GoModuleFunction)
	return func(ctx context.Context, guest api.Module, stack []uint64) {
		start, count := uint32(stack[0]), uint64(uint32(stack[2]))
		var all []byte
		if size := count * subscriptionBytes; guest.Memory() != nil && size <= math.MaxUint32 {
			all, _ = guest.Memory().Read(start, uint32(size)) // otherwise wazero reports the fault
		}
		deadlines := map[int]uint64{}
		for i := 0; i < len(all); i += subscriptionBytes {
			s := all[i:]
			if s[kindOffset] != clockKind || binary.LittleEndian.Uint16(s[flagOffset:]) != absoluteFlag {
				continue
			}
			deadline := binary.LittleEndian.Uint64(s[timeOffset:])
			arguments := []uint64{uint64(binary.LittleEndian.Uint32(s[clockOffset:])), 1, uint64(start) + uint64(i) + timeOffset}
			if callClock.Call(ctx, guest, arguments); arguments[0] != 0 { // an unknown clock, which wazero then rejects
				continue
			}
			now := binary.LittleEndian.Uint64(s[timeOffset:])
			binary.LittleEndian.PutUint64(s[timeOffset:], min(deadline-min(now, deadline), math.MaxInt64))
			s[flagOffset], deadlines[i] = 0, deadline
		}
		callPoll.Call(ctx, guest, stack)
		for i, deadline := range deadlines {
			binary.LittleEndian.PutUint64(all[i+timeOffset:], deadline)
			all[i+flagOffset] = absoluteFlag
		}
	}
}

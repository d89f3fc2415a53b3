package wasm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/experimental/sysfs"
	"github.com/tetratelabs/wazero/sys"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/wasm/guestfs"
)

// maxLogChunk bounds the data of a log frame.
const maxLogChunk = drivers.MaxLog

// host runs guests in a worker.
type host struct {
	ctx      context.Context
	out      *eventWriter
	compiler bool
	memory   *guestMemory
	tmp      *guestfs.Tmp
	limit    dataLimit
	modules  []*module // most recently used first
	base     wazero.ModuleConfig
	configs  configCache // the config of previous
	previous runMessage
	claims   *claimTable
	lastEnd  time.Time // of previous
	cpu      uint64    // cpuTime then
}

// cpuClockReuse is the longest gap between two executions that counts as CPU time of the second. Times are
// reported in milliseconds, and reading the clock takes a tenth of a short execution.
const cpuClockReuse = 100 * time.Microsecond

func newHost(ctx context.Context, out *eventWriter, s setupMessage, limit dataLimit) (*host, error) {
	memory, err := newGuestMemory()
	if err != nil {
		return nil, err
	}
	tmp := guestfs.NewTmp(s.ownDir)
	emptyFS, err := openTree(nil, tmp)
	if err != nil {
		return nil, err
	}
	return &host{
		ctx: experimental.WithMemoryAllocator(ctx, memory), out: out, compiler: s.compiler, memory: memory, tmp: tmp, limit: limit,
		base: wazero.NewModuleConfig().WithName("").WithStartFunctions().WithFSConfig(fsConfig(emptyFS)).
			WithStdout(&logWriter{out, logStdout}).WithStderr(&logWriter{out, logStderr}).
			WithSysWalltime().WithSysNanotime().WithSysNanosleep().WithRandSource(rand.Reader),
	}, nil
}

// run runs one execution from start to end.
func (h *host) run(r *runMessage) (e exitMessage) {
	startTime := time.Now()
	if startTime.Sub(h.lastEnd) > cpuClockReuse {
		h.cpu = cpuTime()
	}
	cpu := h.cpu
	defer func() {
		e.startedMs = uint64(startTime.UnixMilli())
		h.lastEnd, h.cpu = time.Now(), cpuTime()
		e.wallNs, e.cpuNs, e.peak = uint64(h.lastEnd.Sub(startTime)), h.cpu-cpu, h.memory.peak
		if e.code != 0 || e.trapped || e.notStarted {
			e.outOfMem = h.memory.growFailed
		}
	}()
	h.memory.reset(r.memory)
	for _, v := range slices.Concat(r.args, r.env) {
		if strings.IndexByte(v, 0) >= 0 {
			return notStarted(fmt.Errorf("the argument or variable %q contains a NUL byte", firstLines(v, 1)))
		}
	}
	m, f := h.module(r.module)
	if f != nil {
		return notStarted(f.err())
	}
	if err := h.limit.set(workerData + h.memory.limit); err != nil {
		return notStarted(err)
	}
	config := h.configs.get(h.base, r)
	h.tmp.SetLimit(int64(r.disk))
	defer func() { _ = h.tmp.Reset() }() // if files stay, the next guest gets an error instead of them
	if len(r.mounts) == 0 {
		return h.call(m, config)
	}
	tree, err := openTree(r.mounts, h.tmp)
	if err != nil {
		return notStarted(err)
	}
	defer tree.Close()
	return h.call(m, config.WithFSConfig(fsConfig(tree)))
}

func notStarted(err error) exitMessage {
	return exitMessage{code: -1, notStarted: true, message: err.Error()}
}

func openTree(mounts []mount, tmp *guestfs.Tmp) (*guestfs.FS, error) {
	list := make([]guestfs.Mount, len(mounts))
	for i, m := range mounts {
		list[i] = guestfs.Mount{Source: m.source, Target: m.target, ReadOnly: m.readOnly, NoSymlinks: m.noSymlinks}
	}
	return guestfs.NewWithTmp(list, tmp)
}

func fsConfig(tree *guestfs.FS) wazero.FSConfig {
	return wazero.NewFSConfig().(sysfs.FSConfig).WithSysFSMount(tree, "/")
}

// call instantiates the module and calls _start.
func (h *host) call(m *module, config wazero.ModuleConfig) (e exitMessage) {
	defer func() {
		if p := recover(); p != nil {
			h.memory.Free()
			e = notStarted(fmt.Errorf("instantiate the module: %v", p))
			if h.memory.growFailed {
				e.message = fmt.Sprintf("the module's memory is larger at the start than its limit of %d bytes", h.memory.limit)
			}
		}
	}()
	instance, err := m.runtime.InstantiateModule(h.ctx, m.compiled, config)
	if err != nil {
		// A start section runs here, and may trap or exit like _start.
		return exitFromError(err)
	}
	defer func() { _ = instance.Close(h.ctx) }() // frees its memory and files; errors do not matter
	return exitFromError(callStart(h.ctx, instance))
}

func callStart(ctx context.Context, instance api.Module) error {
	_, err := instance.ExportedFunction("_start").Call(ctx)
	return err
}

// maxExitCode is the largest exit code of a process. Larger codes become this one, so that none is truncated
// to 0, which means success.
const maxExitCode = 255

// exitFromError describes how a guest exited, from the error of its last call.
func exitFromError(err error) exitMessage {
	if err == nil {
		return exitMessage{}
	}
	if e, ok := errors.AsType[*sys.ExitError](err); ok {
		return exitMessage{code: int64(min(e.ExitCode(), maxExitCode))}
	}
	return exitMessage{code: -1, trapped: true, message: firstLines(err.Error(), trapLines)}
}

// cpuTime returns the CPU time of this process in ns.
func cpuTime() uint64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // every Linux has this clock
	return uint64(t.Nano())
}

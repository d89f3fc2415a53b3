package wasm

import (
	"fmt"
	"sync/atomic"

	"github.com/tetratelabs/wazero/experimental"
	"golang.org/x/sys/unix"
)

const (
	// wasmPage is WebAssembly's unit of memory.
	wasmPage = 64 << 10
	// addressSpace is the address space of one linear memory: all that 32 bits can address. A guest can use none
	// of it before memory.grow, and it does not count before that.
	addressSpace = 4 << 30
	// retainedBytes is how much of a guest's memory is overwritten for the next guest. The rest is returned to
	// the kernel, which costs more when the next guest touches it. This way a Go program, which starts with 3
	// MiB, starts a fifth faster.
	retainedBytes = 8 << 20
	// retainedMapping is how much stays accessible for the next guest. Its pages are returned all the same; this
	// only saves the call that makes them accessible.
	retainedMapping = 64 << 20
)

// guestMemory is the linear memory of the one running guest. It is outside Go's heap: it is free as soon as
// the guest exits, and the garbage collector neither copies nor scans it. It does not grow beyond limit.
type guestMemory struct {
	region     []byte // reserved bytes
	mapped     uint64 // accessible prefix of region
	size       uint64
	limit      uint64
	peak       uint64
	growFailed bool           // a growth was rejected since reset
	sharedSize *atomic.Uint64 // a copy of size, for the driver
}

var (
	_ experimental.MemoryAllocator = (*guestMemory)(nil)
	_ experimental.LinearMemory    = (*guestMemory)(nil)
)

func newGuestMemory() (*guestMemory, error) {
	region, err := unix.Mmap(-1, 0, addressSpace, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("reserve address space for guests: %w", err)
	}
	return &guestMemory{region: region, sharedSize: new(atomic.Uint64)}, nil
}

// reset prepares the memory for a guest with the given limit in bytes.
func (m *guestMemory) reset(limit uint64) {
	m.limit = min(limit/wasmPage*wasmPage, addressSpace-wasmPage) // at the full size, wazero would trap on every access
	m.size, m.peak, m.growFailed = 0, 0, false
}

// Allocate implements experimental.MemoryAllocator.
func (m *guestMemory) Allocate(_, _ uint64) experimental.LinearMemory { return m }

// Reallocate implements experimental.LinearMemory. The address never changes.
func (m *guestMemory) Reallocate(size uint64) []byte {
	if size > m.limit {
		m.growFailed = true
		return nil
	}
	if size > m.mapped {
		if err := unix.Mprotect(m.region[m.mapped:size], unix.PROT_READ|unix.PROT_WRITE); err != nil {
			m.growFailed = true
			return nil
		}
		m.mapped = size
	}
	m.size = size
	m.sharedSize.Store(size)
	m.peak = max(m.peak, size)
	return m.region[:size:size]
}

// Free implements experimental.LinearMemory: the next guest finds zeros.
func (m *guestMemory) Free() {
	if m.size == 0 {
		return
	}
	clear(m.region[:min(m.size, retainedBytes)])
	if m.size > retainedBytes {
		if err := unix.Madvise(m.region[retainedBytes:m.size], unix.MADV_DONTNEED); err != nil {
			panic(fmt.Sprintf("release %d bytes of guest memory: %v", m.size-retainedBytes, err))
		}
	}
	m.size = 0
	m.sharedSize.Store(0)
	if m.mapped > retainedMapping {
		if unix.Mprotect(m.region[retainedMapping:m.mapped], unix.PROT_NONE) == nil {
			m.mapped = retainedMapping
		}
	}
}

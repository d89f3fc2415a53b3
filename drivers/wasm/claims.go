package wasm

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// claimTable is memory that a driver and a worker share. It decides who owns an execution that was sent to the busy worker:
// the worker when it starts the execution, or the driver when it retracts it. Whoever changes the slot first owns it. A slot holds the
// execution's number until then. Numbers begin at 1.
//
// After the slots, the worker stores the size of its guest's memory.
type claimTable struct {
	mu       sync.Mutex // orders guestBytes and close
	isClosed bool
	memory   []byte
	last     uint64 // the driver's last number
}

// claimSlots is more than maxPipelined, so that no slot is used again before it was decided.
const claimSlots = 64

const claimBytes = (claimSlots + 1) * 8

// newClaimTable returns the driver's claims, and the file through which the worker gets them.
func newClaimTable() (*claimTable, *os.File, error) {
	fd, err := unix.MemfdCreate("wasm-claims", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, nil, fmt.Errorf("create shared memory: %w", err)
	}
	f := os.NewFile(uintptr(fd), "wasm-claims")
	if err := f.Truncate(claimBytes); err != nil {
		f.Close()
		return nil, nil, fmt.Errorf("size shared memory: %w", err)
	}
	// A worker that could shrink the memory could crash its driver.
	if _, err := unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_SEAL); err != nil {
		f.Close()
		return nil, nil, fmt.Errorf("seal shared memory: %w", err)
	}
	c, err := openClaimTable(fd)
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return c, f, nil
}

func openClaimTable(fd int) (*claimTable, error) {
	memory, err := unix.Mmap(fd, 0, claimBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map shared memory: %w", err)
	}
	return &claimTable{memory: memory}, nil
}

func (c *claimTable) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = unix.Munmap(c.memory)
	c.isClosed = true
}

func (c *claimTable) guestSize() *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&c.memory[claimSlots*8]))
}

// guestBytes returns the size of the guest's memory. It may be called at any time.
func (c *claimTable) guestBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return 0
	}
	return int64(min(c.guestSize().Load(), addressSpace))
}

func (c *claimTable) slot(number uint64) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&c.memory[number%claimSlots*8]))
}

// offer returns the number of an execution that either side may take from now on.
func (c *claimTable) offer() uint64 {
	c.last++
	c.slot(c.last).Store(c.last)
	return c.last
}

// take reports whether the caller has the execution: the other side has not taken it.
func (c *claimTable) take(number uint64) bool { return c.slot(number).CompareAndSwap(number, 0) }

package consensus

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// fullDisk is a log store whose disk may be full.
type fullDisk struct {
	*raft.InmemStore
	full bool
}

func (d *fullDisk) StoreLogs(logs []*raft.Log) error {
	if d.full {
		return fmt.Errorf("write: %w", syscall.ENOSPC)
	}
	return d.InmemStore.StoreLogs(logs)
}

// TestFullDiskIsReported: a follower with a full disk hears from its leader but stores no entries, so it must not count
// as healthy.
func TestFullDiskIsReported(t *testing.T) {
	disk := &fullDisk{InmemStore: raft.NewInmemStore()}
	s := &checkedStore{base: disk, fatal: func(err error) {
		t.Errorf("got fatal error %v, want none for a full disk", err)
	}}
	index := uint64(0)
	for _, full := range []bool{false, true, true, false} {
		index++
		disk.full = full
		if err := s.StoreLog(&raft.Log{Index: index, Term: 1}); (err != nil) != full {
			t.Fatalf("full = %v: got %v, want an error only if the disk is full", full, err)
		}
		if (s.fullFor() > 0) != full {
			t.Errorf("full = %v: got fullFor() = %v, want a positive time only if the disk is full", full, s.fullFor())
		}
	}
}

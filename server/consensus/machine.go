package consensus

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Machine is the state machine. One goroutine applies the entries.
type Machine interface {
	// Apply applies the command at index and returns the reply. An error means that the machine has halted: this entry
	// and later ones are not applied.
	Apply(index uint64, command []byte) (reply any, err error)
	// Image returns the current state, which can be written while Apply continues.
	Image() (Image, error)
	// Restore replaces the state with one that an Image has written.
	Restore(r io.Reader) error
}

// ConfigurationObserver is an optional interface of a Machine that receives each entry with a new configuration.
type ConfigurationObserver interface {
	Configured(index uint64, servers []Peer)
}

// Image is an immutable state.
type Image interface {
	WriteTo(w io.Writer) (int64, error)
}

// fsmAdapter lets raft apply batches to a Machine. Its only state is the error that halted it.
type fsmAdapter struct {
	machine Machine
	fatal   func(error)
	applied *atomic.Uint64 // receives the index of each applied command
	onBatch func()         // if not nil, called after each batch
	haltErr error
}

// Apply implements raft.FSM.
func (a *fsmAdapter) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM.
func (a *fsmAdapter) ApplyBatch(logs []*raft.Log) []any {
	replies := make([]any, len(logs))
	for i, l := range logs {
		if c, ok := a.machine.(ConfigurationObserver); ok && l.Type == raft.LogConfiguration && a.haltErr == nil {
			c.Configured(l.Index, configPeers(raft.DecodeConfiguration(l.Data)))
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if a.haltErr == nil {
			reply, err := a.machine.Apply(l.Index, l.Data)
			if err == nil {
				replies[i] = reply
				a.applied.Store(l.Index)
				continue
			}
			a.haltErr = fmt.Errorf("apply entry %d: %w", l.Index, err)
			a.fatal(a.haltErr)
		}
		replies[i] = haltedReply{a.haltErr}
	}
	if a.onBatch != nil {
		a.onBatch()
	}
	return replies
}

// haltedReply is the reply for entries that were committed but not applied.
type haltedReply struct{ err error }

// Snapshot implements raft.FSM.
func (a *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	if a.haltErr != nil {
		return nil, a.haltErr
	}
	image, err := a.machine.Image()
	if err != nil {
		return nil, fmt.Errorf("take an image of the state: %w", err)
	}
	return persister{image}, nil
}

// Restore implements raft.FSM.
func (a *fsmAdapter) Restore(r io.ReadCloser) error {
	defer r.Close()
	if err := a.machine.Restore(r); err != nil {
		return fmt.Errorf("restore the state: %w", err)
	}
	return nil
}

type persister struct{ image Image }

// Persist implements raft.FSMSnapshot.
func (p persister) Persist(sink raft.SnapshotSink) error {
	if _, err := p.image.WriteTo(sink); err != nil {
		return fmt.Errorf("write the state: %w", err)
	}
	return nil
}

// Release implements raft.FSMSnapshot.
func (persister) Release() {}

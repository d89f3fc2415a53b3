// Package fsm is the replicated state machine, and the only writer of package state. Each entry of the log is a command, and Apply turns
// the previous state and the command into the next state and a reply. It uses no clock and no random source, and never depends on the order
// of a map. So all servers that apply the same log hold the same state, to the byte.
//
// Apply rejects commands that cannot be applied. The reply then holds a *sheaf.Error, and nothing changes but cluster time. If a command is
// unknown, or a disk fails, the machine halts instead: it never skips a command.
package fsm

import (
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// ErrUnknownCommand is wrapped by the error of Apply if this version does not know the kind of the entry, or one of
// its fields.
var ErrUnknownCommand = errors.New("the log holds a command that this version does not know")

// Machine applies commands to a store. Only one goroutine may use it.
type Machine struct {
	store   *state.Store
	observe func(AppliedEntry)
	haltErr error
}

// AppliedEntry is an applied entry with its effects.
type AppliedEntry struct {
	Index   uint64
	Command *Command
	Reply   Reply           // if Err is set, only cluster time has changed
	After   *state.Snapshot // the state after the entry
	Changes []state.Change
}

// Observe makes the machine call f with every entry right after applying it, in order. Call it before the first
// Apply.
func (m *Machine) Observe(f func(AppliedEntry)) { m.observe = f }

// New returns a machine over a store.
func New(store *state.Store) *Machine { return &Machine{store: store} }

// Store returns the store that the machine writes to. Any goroutine may read it.
func (m *Machine) Store() *state.Store { return m.store }

// Apply applies the entry at index. An error is fatal: the machine has halted, it applies neither this nor any later
// entry, and the process should exit.
func (m *Machine) Apply(index uint64, data []byte) (Reply, error) {
	if m.haltErr != nil {
		return Reply{}, m.haltErr
	}
	reply, err := m.apply(index, data)
	if err != nil {
		m.haltErr = fmt.Errorf("apply entry %d: %w", index, err)
		return Reply{}, m.haltErr
	}
	return reply, nil
}

func (m *Machine) apply(index uint64, data []byte) (Reply, error) {
	cmd := new(Command)
	if err := proto.Unmarshal(data, cmd); err != nil {
		return Reply{}, fmt.Errorf("decode a command: %w", err)
	}
	k, err := kindOf(cmd)
	if err != nil {
		return Reply{}, err
	}
	s := &step{Txn: m.store.Begin(index, cmd.TimeMs), reply: Reply{Index: index}}
	if m.observe != nil {
		s.Track()
	}
	err = k.apply(s, cmd)
	var rejection *sheaf.Error
	switch {
	case err == nil:
		s.settleStages()
		s.Commit()
	case errors.As(err, &rejection):
		s.Abort()
		s.reply.Err = rejection
	default:
		s.Abort()
		return Reply{}, fmt.Errorf("%s: %w", k.name, err)
	}
	if m.observe != nil {
		m.observe(AppliedEntry{index, cmd, s.reply, m.store.Snapshot(), s.Changes()})
	}
	return s.reply, nil
}

// Restore replaces the state with one that an Image wrote. An error leaves the state unchanged.
func (m *Machine) Restore(r io.Reader) error { return m.store.Restore(r) }

// Image returns the current state, which can be written while Apply continues.
func (m *Machine) Image() *Image { return &Image{m.store.Snapshot(), m.store.Chunks()} }

// Image is an immutable state with its manifests.
type Image struct {
	snap   *state.Snapshot
	chunks state.ChunkStore
}

// WriteTo writes the image in the format that Restore reads.
func (i *Image) WriteTo(w io.Writer) (int64, error) {
	c := &countingWriter{w: w}
	err := i.snap.Persist(c, i.chunks)
	return c.n, err
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// step applies one command.
type step struct {
	*state.Txn
	lateSearches  []func() // only with faultLateSearch
	reply         Reply
	feasibleCount map[sheaf.RunID]int // number of nodes that can take a run, by run
	// quotaUsed is what namespaces with a limit use, with the placements so far.
	quotaUsed map[string]state.Amounts
	// lastInvalidated is the run that last invalidated an output.
	lastInvalidated *state.RunTxn
	unsettled       []unsettled
}

// Reply is the outcome of a command. Fields that do not apply to the command are zero.
type Reply struct {
	Index uint64
	// Err is the reason why the command was rejected, as a *sheaf.Error. Nothing has changed then.
	Err error

	Session    uint64             // RegisterNode: the new session
	Existing   bool               // RegisterJob: the run existed already, with the same body
	Contiguous uint32             // PutChunk: all chunks below this one are stored
	Sealed     bool               // PutChunk, SealManifest: the manifest is sealed
	Placed     []PlacementResult  // ApplyPlan: one for each placement, in order
	Answers    []*wire.Answers    // CommitPartitions: one for each Results, in order
	Discarded  []state.Carryover  // CommitPartitions: their checkpoints are no longer needed
	Verdict    wire.Verdict       // PutChunk, SealManifest, SealResult; set with Err too
	Ended      []*wire.Executions // NodePrepareFailed, Release: the executions that the command ended
	// any: runs that waited for a run which the command ended, and now run or have failed; runs that were replaced
	Freed       []sheaf.RunID
	Invalidated []sheaf.RunID   // any: stages that have lost outputs or attempts through a change in another one
	Status      sheaf.RunStatus // RegisterJob, CancelRun, RetryRun: the run's status after the command
	Partitions  int             // RetryRun, InvalidateOutput: number of partitions that run again
	Adopted     int             // AdoptOutputs: number of partitions reused
	Digest      string          // SetImageDigest: the pinned digest
	Moved       int             // MoveOutputs, ChangeCopies: number of outputs whose holders have changed
	Lost        int             // InvalidateOutput with note: number of outputs newly known to be lost
}

// PlacementResult is the outcome of one placement.
type PlacementResult struct {
	// Executions lists the placed executions with their attempts; nil if there are none.
	Executions *wire.Executions
	Rejected   int    // number of partitions that were not placed
	Reason     string // why the first of them was rejected
}

// runNotFound returns the error for a command about a run that does not exist.
func (s *step) runNotFound(id string) *sheaf.Error {
	if s.Tombstone(sheaf.RunID(id)) != nil {
		return sheaf.NotFound.Errorf("run %s was deleted", id)
	}
	return sheaf.NotFound.Errorf("there is no run %s", id)
}

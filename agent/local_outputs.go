package agent

import (
	"context"
	"os"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// LocalOutputs are the outputs on the first client of an agent that is also its only server, for a command in the same process.
type LocalOutputs struct{ agent *Agent }

// LocalOutputs returns them.
func (a *Agent) LocalOutputs() LocalOutputs { return LocalOutputs{a} }

// origin returns the run and the part under which a part of a result is stored. They differ if its output was reused.
func (o LocalOutputs) origin(run sheaf.RunID, p sheaf.Part) (sheaf.RunID, sheaf.Part) {
	snap := o.agent.server.Snapshot()
	if r := snap.Run(run); r != nil && r.Partitions != nil && p.Partition < r.Partitions.Len() {
		if origin, ok := snap.Origin(r, p.Partition); ok && origin.Row.Attempt == p.Attempt {
			run, p.Partition = origin.Run.ID, origin.Partition
		}
	}
	return run, p
}

// Open opens the file that a part of a run's result comes from.
func (o LocalOutputs) Open(run sheaf.RunID, f sheaf.File, p sheaf.Part) (*os.File, error) {
	run, p = o.origin(run, p)
	return o.agent.clients[0].OpenOutput(run, f, p)
}

// NoteLink must precede a hard link to such a file, if the agent needs it later.
func (o LocalOutputs) NoteLink(run sheaf.RunID, f sheaf.File, p sheaf.Part) error {
	run, p = o.origin(run, p)
	return o.agent.clients[0].NoteLink(run, f, p)
}

// RecordLinks follows the writing of a result that has begun at some time.
func (o LocalOutputs) RecordLinks(isWritten bool, since time.Time) {
	o.agent.clients[0].RecordLinks(isWritten, since)
}

// DropEdited has the outputs count as lost that were edited through a link, and returns the names of those files.
func (o LocalOutputs) DropEdited(ctx context.Context) ([]string, error) {
	c := o.agent.clients[0]
	lose := func(missing *wire.Lacking) error { return o.agent.server.RecordMissing(ctx, c.ID(), missing) }
	return c.CheckLinks(ctx, o.isCommitted, lose)
}

// isCommitted reports whether the output of an attempt counts, and is not known to be lost.
func (o LocalOutputs) isCommitted(run sheaf.RunID, partition int, attempt uint32) bool {
	r := o.agent.server.Snapshot().Run(run)
	if r == nil || r.Partitions == nil || partition >= r.Partitions.Len() { // the last is a reduce, which is never reused
		return false
	}
	row := r.Partitions.Row(partition)
	return row.State == sheaf.PartitionSucceeded && row.Attempt == attempt && !r.Lost.Contains(partition)
}

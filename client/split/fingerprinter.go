package split

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/sheaf-run/agent/client/nodefiles"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Fingerprinter returns the fingerprinter of a job on this node. oldLeader means that the leader may compare only the manifests.
func Fingerprinter(ctx context.Context, job *sheaf.Job, sources source.Config, oldLeader bool) (*shard.Fingerprinter, error) {
	f := shard.NewFingerprinter(job)
	if job.Task.Driver != "exec" {
		return f, nil
	}
	c, err := nodefiles.Task{Task: &job.Task, Sources: sources}.ReadCommand(ctx)
	f.Programs = c.Digest
	f.ProgramsReadIndex = c.ReadsIndex
	f.ProgramsModifiedMs = max(c.ProgramChangedMs, c.ArgumentsChangedMs)
	if oldLeader && c.ArgumentsChangedMs > 0 {
		f.Programs = sha256.Sum256(binary.BigEndian.AppendUint64(c.Digest[:], uint64(c.ArgumentsChangedMs)))
	}
	return f, err
}

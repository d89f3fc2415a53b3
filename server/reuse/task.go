package reuse

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// The state machine compares sheaf.TaskFacts, and those can never change. The rules in this file are stricter. They need no level,
// because the leader may always reuse less.

// Suffixes of variable names, including those for Bacalhau.
const (
	indexVariable = "_PARTITION_INDEX"
	countVariable = "_PARTITION_COUNT"
)

// Key returns a digest of everything except shards that affects a run's outputs.
func Key(r *state.Run) [32]byte { return sheaf.TaskKey(Facts(r)) }

// Facts returns the facts that go into Key.
func Facts(r *state.Run) []sheaf.TaskFact {
	return facts(r.Job, r.Image, int(r.Manifest.Partitions), r.HasDefaults)
}

func facts(job *sheaf.Job, image string, partitions int, hasDefaults bool) []sheaf.TaskFact {
	all := sheaf.TaskFacts(job, image, partitions)
	if !hasDefaults && mayBeFalsified(job) {
		all = append(all, sheaf.TaskFact{Name: "the checks of shell", Value: "none"})
	}
	if job.Split != nil && job.Task.Mentions(countVariable) { // without a split, the fingerprints have the count
		all = append(all, sheaf.TaskFact{Name: "SHEAF" + countVariable, Value: strconv.Itoa(partitions)})
	}
	return all
}

// mayBeFalsified reports whether a job's shell may have succeeded with a wrong output while its inputs were links, and failures in
// substitutions were ignored.
func mayBeFalsified(job *sheaf.Job) bool {
	if !job.Task.IsShell() {
		return false
	}
	var inputs []string
	for _, in := range job.Inputs {
		inputs = append(inputs, in.Name)
	}
	script, _ := job.Task.Config["args"].([]any)[1].(string)
	return shellscript.DependsOnChecks(strings.ReplaceAll(script, "$${", "${"), inputs)
}

// manifests reads the IDs of partitions, for comparison with those of one job.
type manifests struct {
	Chunks
	job     *sheaf.Job
	indexed bool // the task reads the index of its partition from a variable

	programsMs int64  // of the job's manifest: see shard.ProgramsModifiedMs
	method     method // selects the IDs; at first the lowest that the job's manifest supports
}

func newManifests(chunks Chunks, job *sheaf.Job) manifests {
	return manifests{Chunks: chunks, job: job, indexed: job.Task.Mentions(indexVariable)}
}

// decode returns the IDs in a chunk, and the partition of the first.
func (m manifests) decode(chunk []byte) (first int, ids []shard.ID, err error) {
	if m.method == byVersion {
		first, ids, err = shard.VersionedIDs(chunk)
	} else {
		first, ids, err = shard.IDs(chunk)
	}
	for i := 0; m.method == byPrint && i < len(ids); i++ {
		ids[i].Stamp = 0
	}
	if m.indexed {
		for i := range ids {
			b := ids[i].Print[:]
			binary.BigEndian.PutUint32(b, binary.BigEndian.Uint32(b)^uint32(first+i))
		}
	}
	return first, ids, err
}

// each calls f with the IDs of a run's partitions, in order, until f returns false. It never calls f for a manifest without
// fingerprints.
func (m manifests) each(ctx context.Context, r *state.Run, first, count int, f func(int, shard.ID) bool) error {
	if count == 0 {
		return nil
	}
	for seq := r.ChunkIndex(first); seq < len(r.Manifest.Chunks) && int(r.Manifest.Chunks[seq].First) < first+count; seq++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		data, err := m.Chunk(r, seq)
		if err != nil {
			return err
		}
		start, ids, err := m.decode(data)
		if err != nil {
			return fmt.Errorf("chunk %d of the manifest of run %s: %w", seq, r.ID, err)
		}
		for i, id := range ids {
			if start+i >= first && start+i < first+count && !f(start+i, id) {
				return nil
			}
		}
	}
	return nil
}

// all is each for all partitions of a run.
func (m manifests) all(ctx context.Context, r *state.Run, f func(int, shard.ID) bool) error {
	return m.each(ctx, r, 0, int(r.Manifest.Partitions), f)
}

// id returns the ID of one partition; the zero ID if the manifest has no fingerprints.
func (m manifests) id(ctx context.Context, r *state.Run, p int) (id shard.ID, err error) {
	err = m.each(ctx, r, p, 1, func(_ int, found shard.ID) bool { id = found; return false })
	return id, err
}

// loadStart sets programsMs and method from a run of the job. It returns the ID of its first partition, like id.
func (m *manifests) loadStart(r *state.Run) (first shard.ID, err error) {
	if len(r.Manifest.Chunks) == 0 {
		return first, nil
	}
	chunk, err := m.Chunk(r, 0)
	if err != nil {
		return first, err
	}
	m.programsMs, m.method = shard.ProgramsModifiedMs(chunk), chunkMethod(chunk)
	_, ids, err := m.decode(chunk)
	if len(ids) > 0 {
		first = ids[0]
	}
	if r.Spread == nil || err != nil {
		return first, err
	}
	if m.method, err = findMethod(m, r); err != nil {
		return first, err
	}
	for _, p := range r.Spread.Parts { // another region may have listed the first
		if !p.Bound || p.Region == r.Spread.Home {
			chunk, err = m.Chunk(r, r.ChunkIndex(int(p.First)))
			m.programsMs = shard.ProgramsModifiedMs(chunk)
			break
		}
	}
	return first, err
}

// hasSamePrograms reports whether the files of the command line were as they are now when an earlier run was split.
func (m manifests) hasSamePrograms(earlier *state.Run) bool {
	other := m
	_, err := other.loadStart(earlier)
	return err == nil && other.programsMs == m.programsMs
}

// trusted reports whether an earlier run can be compared by fingerprints alone. It must have begun after the job's programs were modified.
// It must also have read the same buckets and URLs, because a fingerprint treats equal ETags as equal content.
func (m manifests) trusted(earlier *state.Run) bool {
	if m.programsMs > earlier.SubmittedMs {
		return false
	}
	for _, in := range m.job.Inputs {
		if !strings.HasPrefix(in.Source, "https://") && !schemes.IsBucket(in.Source) {
			continue
		}
		if !slices.ContainsFunc(earlier.Job.Inputs, func(x sheaf.Input) bool { return x.Name == in.Name && x.Source == in.Source }) {
			return false
		}
	}
	return true
}

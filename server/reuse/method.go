package reuse

import (
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// method says by what two manifests are compared. A lower one is more exact, and two use the lowest that both support.
type method int

const (
	byVersion method = iota // the second IDs, which have the versions of local files
	byStamp                 // the first IDs, which have their times and the stamps of 0.10.0
	byPrint                 // the first fingerprints alone; see manifests.trusted
)

// chunkMethod returns the lowest method that a chunk supports.
func chunkMethod(chunk []byte) method {
	switch {
	case shard.HasVersions(chunk):
		return byVersion
	case shard.HasStamps(chunk):
		return byStamp
	}
	return byPrint
}

// findMethod returns the lowest method that a run supports. Each region lists its own part.
func findMethod(chunks Chunks, r *state.Run) (how method, err error) {
	if len(r.Manifest.Chunks) == 0 {
		return byVersion, nil
	}
	seqs := []int{0}
	for i := 0; r.Spread != nil && i < len(r.Spread.Parts); i++ {
		if p := r.Spread.Parts[i]; p.Bound && p.First > 0 && p.Count > 0 {
			seqs = append(seqs, r.ChunkIndex(int(p.First)))
		}
	}
	for _, seq := range seqs {
		chunk, err := chunks.Chunk(r, seq)
		if err != nil {
			return 0, err
		}
		how = max(how, chunkMethod(chunk))
	}
	return how, nil
}

// against returns the manifests for a comparison with an earlier run.
func (m manifests) against(earlier *state.Run) (manifests, error) {
	how, err := findMethod(m, earlier)
	if m.job.ByTime && !earlier.Job.ByTime { // its stamps cover what the job's do not
		how = byPrint
	}
	return m.by(max(m.method, how)), err
}

func (m manifests) by(how method) manifests {
	m.method = how
	return m
}

// SparesOldStamps reports whether a split of a job can leave out the stamps of 0.10.0, which cost reading its inputs. They are needed until
// a whole run with versions has taken over the outputs of the runs without. r is the run of the split, or nil for a plan.
func SparesOldStamps(chunks Chunks, snap *state.Snapshot, job *sheaf.Job, r *state.Run) bool {
	switch {
	case snap.Level() < level.Versions, r == nil && job.Multiregion != nil: // a plan does not ask for the levels of other regions
		return false
	case r != nil && r.Share != nil: // only its home knows the earlier runs
		return r.Share.SparesOldStamps
	case r != nil && r.Rerun:
		return true
	}
	earlier := Earlier(snap, job.Namespace, job.Name, r)
	for _, x := range earlier[:min(len(earlier), maxSources)] {
		switch how, err := findMethod(chunks, x); {
		case x.Job.ByTime, len(x.Manifest.Chunks) == 0:
		case err != nil, how != byVersion:
			return false
		case x.Status == sheaf.RunSucceeded && !x.Job.Trial && (x.Job.Split == nil || x.Job.Split.Limit == 0):
			return true
		}
	}
	return true
}

package reuse

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// NoEarlierRun is the reason of Explain for the first run of a job.
const NoEarlierRun = "no earlier run of the job had reuse, or it was deleted"

// Explain returns why a partition of a run with reuse was not reused, as far as the remaining earlier runs show. It returns nothing if that
// is not known yet.
func Explain(ctx context.Context, store Chunks, snap *state.Snapshot, nodes Nodes, r *state.Run, p int) ([]string, error) {
	switch {
	case !r.Job.Reuse || !r.Manifest.Sealed || r.Reuse.Pending || r.Partitions == nil || r.Row(p).State == sheaf.PartitionReused:
		return nil, nil
	case r.Rerun:
		return []string{"the run was submitted with -rerun"}, nil
	}
	earlier := Earlier(snap, r.Job.Namespace, r.Job.Name, r)
	if len(earlier) == 0 {
		return []string{NoEarlierRun}, nil
	}
	m := newManifests(store, r.Job)
	d := &differ{last: earlier[0], indexed: m.indexed && r.Job.Split != nil, lines: []Line{{First: p, Last: p}}}
	if _, reused := r.ReusedRangeAt(p); reused && !r.IsDownstream() {
		return []string{"its reused output was lost, so it ran again"}, nil
	}
	if _, err := m.loadStart(r); err != nil {
		return nil, err
	}
	outcome, editedSince, err := previousOutcome(ctx, m, newOutputs(snap, nodes, m), r, p, earlier)
	d.unknown = []unexplained{{0, editedSince}}
	if err != nil || outcome != "" {
		return []string{outcome}, err
	}
	if changed := changedFacts(r.Job, Facts(d.last), Facts(r)); len(changed) > 0 {
		return []string{"changed task since run " + string(d.last.ID) + ": " + strings.Join(changed, ", ")}, nil
	}
	if previous := d.last.Job.Count; r.Job.Split == nil && previous != r.Job.Count {
		return []string{fmt.Sprintf("changed count: it was %d in run %s", previous, d.last.ID)}, nil
	}
	var chunks [][]byte
	index := r.Manifest.Chunks
	from, to := shard.SelectFunc(len(index), func(i int) shard.Extent {
		return shard.Extent{First: int(index[i].First), Count: int(index[i].Count)}
	}, p, 1)
	for seq := from; seq < to; seq++ {
		chunk, err := store.Chunk(r, seq)
		if err != nil {
			return nil, err
		}
		chunks = append(chunks, chunk)
	}
	if err := d.compareAtoms(ctx, m, chunks); err != nil {
		return nil, err
	}
	return d.lines[0].Reasons, nil
}

// changedFacts is [sheaf.ChangedFacts] in the terms of the jobspec, whose shell becomes a command and variables.
func changedFacts(job *sheaf.Job, before, after []sheaf.TaskFact) []string {
	names := sheaf.ChangedFacts(before, after)
	isOfShell := func(name string) bool {
		return strings.HasPrefix(name, "task.env."+shellscript.ValuePrefix) || name == "task.config.args" && job.Task.IsShell()
	}
	if !slices.ContainsFunc(names, isOfShell) {
		return names
	}
	return append(slices.DeleteFunc(names, isOfShell), "shell")
}

// previousOutcome describes how the same partition ended in earlier runs of the same task, or returns "" if there was
// none. editedSince is as in unexplained.
func previousOutcome(ctx context.Context, own manifests, origins outputs, r *state.Run, p int,
	earlier []*state.Run) (reasons string, editedSince *state.Run, err error) {
	key := Key(r)
	for n, x := range earlier {
		if n == maxSources || reasons != "" || editedSince != nil {
			break
		}
		if Key(x) != key {
			continue
		}
		m, err := own.against(x)
		if err != nil {
			return "", nil, err
		}
		wanted, err := m.id(ctx, r, p)
		if err != nil || wanted == (shard.ID{}) {
			return "", nil, err
		}
		if err := m.all(ctx, x, func(q int, id shard.ID) bool {
			switch {
			case id.Print != wanted.Print:
				return true
			case id != wanted && m.method == byVersion && m.hasSamePrograms(x):
				editedSince = x
				return false
			case id != wanted, m.method == byPrint && !m.trusted(x):
				reasons = stampChanged(x)
				return false
			}
			reasons = origins.unavailableReason(x, q)
			if made, ok := origins.Lookup(x, q); ok && r.IsDownstream() && made.Row.Input != r.Row(p).Input {
				reasons = upstreamChanged
			} else if origins.available(x, q) {
				reasons = fmt.Sprintf("partition %d of run %s produced the same output later, or was unreachable then", q, x.ID)
				if keep := r.Job.Keep; keep > 0 && len(r.Reuse.Producers) >= keep {
					reasons = fmt.Sprintf(
						"partition %d of run %s produced the same output, but with keep = %d a run uses outputs of at most %d runs",
						q, x.ID, keep, keep)
				}
			}
			return false
		}); err != nil {
			return "", nil, err
		}
	}
	return reasons, editedSince, nil
}

// stampChanged explains why a partition runs although an earlier run has its fingerprint.
func stampChanged(earlier *state.Run) string {
	return "changed since run " + string(earlier.ID) + ": the content, mode or URL of a file, or the command's program"
}

// unavailableReason explains why a partition that read the same data has no output.
func (o outputs) unavailableReason(r *state.Run, p int) string {
	switch row := r.Row(p); row.State {
	case sheaf.PartitionFailed:
		return fmt.Sprintf("failed before: partition %d of run %s", p, r.ID)
	case sheaf.PartitionSucceeded, sheaf.PartitionReused:
		m, ok := o.Lookup(r, p)
		if ok && o.oldSecret(m) {
			return fmt.Sprintf("secret %q was set after run %s began", o.secret.Name, m.Run.ID)
		}
		if ok && o.Reachable(m) && o.change(r, m) != "" {
			return fmt.Sprintf("since run %s, %s", r.ID, o.change(r, m))
		}
		if ok && o.Reachable(m) {
			return fmt.Sprintf("its stdout in run %s is incomplete", r.ID)
		}
		return fmt.Sprintf("its output in run %s is lost", r.ID)
	default:
		return fmt.Sprintf("not done before: partition %d of run %s was %s", p, r.ID, row.State)
	}
}

package reuse

import (
	"context"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxIndexed bounds the entries about earlier partitions that a diff holds, two for most: some 300 MB.
	maxIndexed = 6 << 20
	// maxAtomLookups is how many atoms of partitions that run are looked up among the atoms read before.
	maxAtomLookups = 1 << 20
	// maxListed is how many atoms are listed for one partition.
	maxListed = 3
)

// Line describes a range of partitions that are either reused from an earlier run, or executed.
type Line struct {
	First, Last int
	From        sheaf.RunID // the run that the output is reused from; empty if the partitions run
	FromFirst   int         // the partition of From that corresponds to First
	Reasons     []string    // why they run
}

// Diff reports for each partition of a planned job whether it would run, and why. manifest holds the chunks that a split produces now, with
// fingerprints. An image or module is resolved only when the job runs, so Diff assumes that it has not changed.
func Diff(ctx context.Context, store Chunks, snap *state.Snapshot, nodes Nodes, job *sheaf.Job, manifest [][]byte,
	yield func(Line) error) error {
	d := &differ{yield: yield, available: map[shard.ID]partitionRef{}, unavailable: map[shard.ID]string{},
		stamped: map[shard.Fingerprint]*state.Run{}}
	m := newManifests(store, job)
	d.indexed = m.indexed && job.Split != nil
	partitions, stamped := 0, false
	for _, chunk := range manifest {
		_, ids, err := m.decode(chunk)
		if err != nil {
			return err
		}
		m.programsMs = max(m.programsMs, shard.ProgramsModifiedMs(chunk))
		partitions, stamped = partitions+len(ids), stamped || len(ids) > 0 && ids[0].Stamp != 0
	}
	earlier := Earlier(snap, job.Namespace, job.Name, nil)
	switch {
	case !job.Reuse:
		d.commonReasons = []string{"the job does not set reuse = true"}
	case len(earlier) == 0:
		d.commonReasons = []string{"no earlier run of the job had reuse"}
	default:
		d.last = earlier[0]
		planned := facts(job, d.last.Image, partitions, true)
		d.outputs = newOutputs(snap, nodes, m)
		if ids, err := snap.PinnedUpstream(job); job.IsDownstream() && err == nil {
			d.outputs.upstream = snap.Upstream(ids)
		}
		if err := d.index(ctx, m, d.outputs, earlier, sheaf.TaskKey(planned), stamped); err != nil {
			return err
		}
		if changed := changedFacts(job, Facts(d.last), planned); len(changed) > 0 {
			d.taskChange = "changed task since run " + string(d.last.ID) + ": " + strings.Join(changed, ", ")
		} else if previous := d.last.Job.Count; job.Split == nil && previous != job.Count {
			d.taskChange = fmt.Sprintf("changed count: it was %d in run %s", previous, d.last.ID)
		}
	}
	for _, chunk := range manifest {
		first, ids, err := m.decode(chunk)
		if err != nil {
			return err
		}
		for i, id := range ids {
			d.classify(first+i, id)
		}
	}
	if len(d.unknown) > 0 {
		if err := d.compareAtoms(ctx, store, manifest); err != nil {
			return err
		}
	}
	return d.write()
}

type partitionRef struct {
	run       *state.Run
	partition int
}

type differ struct {
	yield         func(Line) error
	commonReasons []string // why every partition runs
	taskChange    string   // how the task differs from that of the last run; "" if it does not
	last          *state.Run
	outputs       outputs
	indexed       bool // as in manifests
	available     map[shard.ID]partitionRef
	unavailable   map[shard.ID]string // partitions that ran before without an output, and why they have none

	stamped map[shard.Fingerprint]*state.Run // the newest run that has the fingerprint with a stamp

	lines   []Line
	unknown []int // indexes in lines of the partitions whose atoms have to be compared
}

// index records the partitions that runs of the same task have produced or attempted. stamped is set if the planned manifest has stamps.
func (d *differ) index(ctx context.Context, m manifests, origins outputs, earlier []*state.Run, key [32]byte, stamped bool) error {
	full := func() bool { return len(d.available)+len(d.unavailable)+len(d.stamped) >= maxIndexed }
	for n, r := range earlier {
		if n >= maxSources || full() {
			return nil
		}
		if Key(r) != key {
			continue
		}
		trusted := m.trusted(r)
		err := m.all(ctx, r, func(p int, id shard.ID) bool {
			switch {
			case !stamped || id.Stamp == 0:
				id.Stamp = 0
				if !trusted {
					return false
				}
			case d.stamped[id.Print] == nil:
				d.stamped[id.Print] = r
			}
			switch {
			case origins.available(r, p):
				if _, ok := d.available[id]; !ok {
					d.available[id] = partitionRef{r, p}
				}
			case d.unavailable[id] == "":
				d.unavailable[id] = origins.unavailableReason(r, p)
			}
			return !full()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// classify decides whether the next partition would run.
func (d *differ) classify(p int, f shard.ID) {
	if d.stamped[f.Print] == nil {
		f.Stamp = 0
	}
	m, isAvailable := d.available[f]
	if isAvailable && d.outputs.mayHaveInput(p, m.run, m.partition) {
		if n := len(d.lines) - 1; n >= 0 && d.lines[n].From == m.run.ID && d.lines[n].Last == p-1 &&
			d.lines[n].FromFirst+p-d.lines[n].First == m.partition {
			d.lines[n].Last = p
			return
		}
		d.lines = append(d.lines, Line{First: p, Last: p, From: m.run.ID, FromFirst: m.partition})
		return
	}
	var reasons []string
	switch {
	case d.commonReasons != nil:
		reasons = d.commonReasons
	case isAvailable:
		reasons = []string{upstreamChanged}
	case d.unavailable[f] != "":
		reasons = []string{d.unavailable[f]}
	case d.taskChange != "":
		reasons = []string{d.taskChange}
	case d.stamped[f.Print] != nil:
		reasons = []string{stampChanged(d.stamped[f.Print])}
	}
	if reasons == nil {
		d.unknown = append(d.unknown, len(d.lines))
	} else if n := len(d.lines) - 1; n >= 0 && len(d.lines[n].Reasons) == 1 && d.lines[n].Reasons[0] == reasons[0] &&
		d.lines[n].Last == p-1 {
		d.lines[n].Last = p
		return
	}
	d.lines = append(d.lines, Line{First: p, Last: p, Reasons: reasons})
}

// compareAtoms compares the atoms of partitions that run with the atoms that the last run read.
func (d *differ) compareAtoms(ctx context.Context, store Chunks, manifest [][]byte) error {
	index := make([]shard.Extent, len(manifest))
	for i, chunk := range manifest {
		first, prints, err := shard.Fingerprints(chunk)
		if err != nil {
			return err
		}
		index[i] = shard.Extent{First: first, Count: len(prints)}
	}
	wanted := map[string]string{} // identities by path in the last run; "-" if the path did not exist
	scan := func(yield func(line *Line, v *shard.View)) error {
		for _, i := range d.unknown {
			line := &d.lines[i]
			from, to := shard.Select(index, line.First, 1)
			if err := shard.Scan(manifest[from:to], line.First, 1, func(v *shard.View) error {
				yield(line, v)
				return ctx.Err()
			}); err != nil {
				return err
			}
		}
		return nil
	}
	err := scan(func(_ *Line, v *shard.View) {
		for i := range v.Atoms {
			if len(wanted) < maxAtomLookups {
				wanted[v.Atoms[i].Path] = "-"
			}
		}
	})
	if err != nil {
		return err
	}
	if err := d.loadPreviousAtoms(ctx, store, wanted); err != nil {
		return err
	}
	return scan(func(line *Line, v *shard.View) { line.Reasons = d.compare(v, wanted) })
}

// loadPreviousAtoms looks up the atoms that the last run read at the wanted paths.
func (d *differ) loadPreviousAtoms(ctx context.Context, store Chunks, wanted map[string]string) error {
	var chunks [][]byte
	m := d.last.Manifest
	for seq := range m.Chunks {
		data, err := store.Chunk(d.last, seq)
		if err != nil {
			return err
		}
		chunks = append(chunks, data)
		if seq+1 < len(m.Chunks) && m.Chunks[seq+1].Count == 0 {
			continue // the last partition continues in the next chunk
		}
		first, count := m.Chunks[seq+1-len(chunks)].First, uint32(0)
		for i := range chunks {
			count += m.Chunks[seq+1-len(chunks)+i].Count
		}
		err = shard.Scan(chunks, int(first), int(count), func(v *shard.View) error {
			for i := range v.Atoms {
				if _, ok := wanted[v.Atoms[i].Path]; ok {
					wanted[v.Atoms[i].Path] = v.Atoms[i].Identity()
				}
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
		chunks = chunks[:0]
	}
	return nil
}

// compare lists the atoms of a partition that are new or changed since the last run.
func (d *differ) compare(v *shard.View, previous map[string]string) []string {
	var added, changed []string
	for i := range v.Atoms {
		a := &v.Atoms[i]
		switch before, checked := previous[a.Path]; {
		case !checked:
		case before == "-":
			added = append(added, a.Path)
		case before != a.Identity():
			changed = append(changed, a.Path)
		}
	}
	var reasons []string
	if len(added) > 0 {
		reasons = append(reasons, "new: "+summarizePaths(added))
	}
	if len(changed) > 0 {
		reasons = append(reasons, "changed: "+summarizePaths(changed))
	}
	switch {
	case reasons != nil:
		return reasons
	case d.indexed:
		return []string{"the task reads the number of its partition, and run " + string(d.last.ID) + " had other data under this one"}
	case d.last.Job.Split.Columns() != nil:
		return []string{"run " + string(d.last.ID) + " had no partition with these values"}
	}
	return []string{"its atoms were grouped with others in run " + string(d.last.ID)}
}

// summarizePaths lists the first of several paths.
func summarizePaths(paths []string) string {
	if n := len(paths) - maxListed; n > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(paths[:maxListed], ", "), n)
	}
	return strings.Join(paths, ", ")
}

func (d *differ) write() error {
	for _, l := range d.lines {
		if err := d.yield(l); err != nil {
			return err
		}
	}
	return nil
}

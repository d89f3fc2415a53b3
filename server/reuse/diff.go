package reuse

import (
	"cmp"
	"context"
	"fmt"
	"slices"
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
	d := &differ{yield: yield, available: map[comparedID]partitionRef{}, unavailable: map[comparedID]string{},
		stamped: map[comparedID]*state.Run{}, hasSamePrograms: map[*state.Run]bool{}}
	m := newManifests(store, job)
	d.indexed = m.indexed && job.Split != nil
	partitions := 0
	for _, chunk := range manifest {
		_, prints, err := shard.Fingerprints(chunk)
		if err != nil {
			return err
		}
		if partitions += len(prints); len(prints) > 0 {
			m.programsMs, m.method = max(m.programsMs, shard.ProgramsModifiedMs(chunk)), max(m.method, chunkMethod(chunk))
		}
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
			links, err := state.NewLinks(job, manifest)
			if err != nil {
				return err
			}
			d.outputs.upstream = snap.Upstream(ids, links)
		}
		if err := d.index(ctx, m, d.outputs, earlier, sheaf.TaskKey(planned)); err != nil {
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
		_, withTimes, firstErr := m.by(byStamp).decode(chunk)
		if err = cmp.Or(err, firstErr); err != nil {
			return err
		}
		for i, id := range ids {
			d.classify(first+i, d.choose(comparedID{m.method, id}, withTimes[i]))
		}
	}
	if len(d.unknown) > 0 {
		if err := d.compareAtoms(ctx, m, manifest); err != nil {
			return err
		}
	}
	return d.write()
}

type partitionRef struct {
	run       *state.Run
	partition int
}

// comparedID is an ID by some method.
type comparedID struct {
	method method
	shard.ID
}

func (id comparedID) withoutStamp() comparedID {
	id.Stamp = 0
	return id
}

// unexplained is a partition whose atoms have to be compared.
type unexplained struct {
	line int
	// editedSince, unless it is nil, has had the same names, sizes and programs. So the content or the mode of a file has changed.
	editedSince *state.Run
}

type differ struct {
	yield         func(Line) error
	commonReasons []string // why every partition runs
	taskChange    string   // how the task differs from that of the last run; "" if it does not
	last          *state.Run
	outputs       outputs
	indexed       bool // as in manifests
	available     map[comparedID]partitionRef
	unavailable   map[comparedID]string // partitions that ran before without an output, and why they have none

	stamped         map[comparedID]*state.Run // the newest run that has the fingerprint with a stamp
	hasSamePrograms map[*state.Run]bool
	// exact has the first fingerprints of the runs that are compared by version, if others are not. See block.exclude.
	exact map[shard.Fingerprint]bool

	lines   []Line
	unknown []unexplained
}

// index records the partitions that runs of the same task have produced or attempted.
func (d *differ) index(ctx context.Context, own manifests, origins outputs, earlier []*state.Run, key [32]byte) error {
	full := func() bool { return len(d.available)+len(d.unavailable)+len(d.stamped)+len(d.exact) >= maxIndexed }
	var byVersions []*state.Run
	hasOthers := false
	for n, r := range earlier {
		if n >= maxSources || full() {
			break
		}
		if Key(r) != key {
			continue
		}
		m, err := own.against(r)
		if err != nil {
			return err
		}
		if m.method == byVersion {
			byVersions, d.hasSamePrograms[r] = append(byVersions, r), m.hasSamePrograms(r)
		} else if hasOthers = true; m.method == byPrint && !m.trusted(r) {
			continue
		}
		err = m.all(ctx, r, func(p int, plain shard.ID) bool {
			id := comparedID{m.method, plain}
			if m.method != byPrint && d.stamped[id.withoutStamp()] == nil {
				d.stamped[id.withoutStamp()] = r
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
	d.exact = map[shard.Fingerprint]bool{}
	for i := 0; hasOthers && i < len(byVersions); i++ {
		err := own.by(byPrint).all(ctx, byVersions[i], func(_ int, id shard.ID) bool {
			d.exact[id.Print] = true
			return !full()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// choose returns the ID that decides about a partition, given its most exact one and its first.
func (d *differ) choose(best comparedID, first shard.ID) comparedID {
	isKnown := func(id comparedID) bool { return d.available[id].run != nil || d.unavailable[id] != "" }
	stamped, bare := comparedID{byStamp, first}, comparedID{byPrint, first}.withoutStamp()
	switch {
	case isKnown(best), d.exact[first.Print]:
		return best
	case d.stamped[stamped.withoutStamp()] != nil:
		return stamped
	case isKnown(bare):
		return bare
	}
	return best
}

// classify decides whether the next partition would run.
func (d *differ) classify(p int, f comparedID) {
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
	changedSince := d.stamped[f.withoutStamp()]
	switch {
	case d.commonReasons != nil:
		reasons = d.commonReasons
	case isAvailable:
		reasons = []string{upstreamChanged}
	case d.unavailable[f] != "":
		reasons = []string{d.unavailable[f]}
	case d.taskChange != "":
		reasons = []string{d.taskChange}
	case changedSince != nil && !d.hasSamePrograms[changedSince]:
		reasons = []string{stampChanged(changedSince)}
	}
	if reasons == nil {
		d.unknown = append(d.unknown, unexplained{len(d.lines), changedSince})
	} else if n := len(d.lines) - 1; n >= 0 && len(d.lines[n].Reasons) == 1 && d.lines[n].Reasons[0] == reasons[0] &&
		d.lines[n].Last == p-1 {
		d.lines[n].Last = p
		return
	}
	d.lines = append(d.lines, Line{First: p, Last: p, Reasons: reasons})
}

// compareAtoms compares the atoms of partitions that run with the atoms that the last run read.
func (d *differ) compareAtoms(ctx context.Context, own manifests, manifest [][]byte) error {
	m, err := own.against(d.last)
	if err != nil {
		return err
	}
	index := make([]shard.Extent, len(manifest))
	for i, chunk := range manifest {
		first, prints, err := shard.Fingerprints(chunk)
		if err != nil {
			return err
		}
		index[i] = shard.Extent{First: first, Count: len(prints)}
	}
	wanted := map[string]formerAtom{} // by path
	scan := func(yield func(u unexplained, v *shard.View)) error {
		for _, u := range d.unknown {
			line := &d.lines[u.line]
			from, to := shard.Select(index, line.First, 1)
			if err := shard.Scan(manifest[from:to], line.First, 1, func(v *shard.View) error {
				yield(u, v)
				return ctx.Err()
			}); err != nil {
				return err
			}
		}
		return nil
	}
	err = scan(func(_ unexplained, v *shard.View) {
		for i := range v.Atoms {
			if len(wanted) < maxAtomLookups {
				wanted[v.Atoms[i].Path] = formerAtom{}
			}
		}
	})
	if err != nil {
		return err
	}
	if err := d.loadPreviousAtoms(ctx, m, wanted); err != nil {
		return err
	}
	return scan(func(u unexplained, v *shard.View) { d.lines[u.line].Reasons = d.compare(m, v, wanted, u.editedSince) })
}

// formerAtom is an atom of the last run.
type formerAtom struct {
	exists   bool
	size     int64
	identity string
}

// newFormerAtom returns what is compared of an atom. isDigest says that its identity has no time.
func newFormerAtom(a *shard.Atom) (_ formerAtom, isDigest bool) {
	identity := a.Identity()
	if sheaf.IsPiece(identity) {
		identity, isDigest = sheaf.PieceContent(identity)
	}
	return formerAtom{true, a.Size, identity}, isDigest
}

// loadPreviousAtoms looks up the atoms that the last run read at the wanted paths.
func (d *differ) loadPreviousAtoms(ctx context.Context, store Chunks, wanted map[string]formerAtom) error {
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
					wanted[v.Atoms[i].Path], _ = newFormerAtom(&v.Atoms[i])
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

// compare lists the atoms of a partition that are new or changed since the last run. Manifests have no version for each atom, so one with
// another time is named only if nothing else explains the difference.
func (d *differ) compare(m manifests, v *shard.View, previous map[string]formerAtom, editedSince *state.Run) []string {
	var added, changed, touched []string
	for i := range v.Atoms {
		a := &v.Atoms[i]
		if _, isMember := shard.ParseMember(a.Tag); isMember || a.Input == "" && m.job.Split.HasRows() {
			continue // members and placeholders are no files
		}
		isLocal := func(in sheaf.Input) bool { return (in.Name == a.Input || a.Input == "") && shard.IsLocal(in) }
		now, isDigest := newFormerAtom(a)
		isOnlyFile := len(v.Atoms) == 1 && len(m.job.Inputs) == 1 // then an edit that has kept the time is its own
		switch before, checked := previous[a.Path]; {
		case before == now && isOnlyFile && m.method == byVersion && isLocal(m.job.Inputs[0]):
			touched = append(touched, a.Path)
		case !checked, before == now:
		case !before.exists:
			added = append(added, a.Path)
		case m.method == byVersion && before.size == now.size && !isDigest && slices.ContainsFunc(m.job.Inputs, isLocal):
			touched = append(touched, a.Path)
		default:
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
	case editedSince != nil && len(touched) == 1:
		return []string{"changed: " + touched[0]}
	case editedSince != nil && len(touched) > 1:
		return []string{"changed: at least one of " + summarizePaths(touched)}
	case editedSince != nil:
		return []string{stampChanged(editedSince)}
	case d.indexed:
		return []string{"the task reads the number of its partition, and run " + string(d.last.ID) + " had other data under this one"}
	case m.job.IsLinked():
		return []string{"run " + string(d.last.ID) + " had no partition with these values, or it read other upstream partitions"}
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

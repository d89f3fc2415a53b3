package chain

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxOrigins bounds the origins of one result, and the combinations in a search. Only unchanged results of several forks multiply.
const maxOrigins = 4096

// origin has a run of each fork of a lineage, or "" for a fork that the result does not descend from.
type origin []sheaf.RunID

// agrees reports whether two origins have the same run of each fork that both descend from.
func (o origin) agrees(other origin) bool {
	for i, id := range o {
		if id != "" && other[i] != "" && id != other[i] {
			return false
		}
	}
	return true
}

// merge returns the runs of two origins that agree.
func (o origin) merge(other origin) origin {
	merged := slices.Clone(o)
	for i, id := range other {
		if id != "" {
			merged[i] = id
		}
	}
	return merged
}

// originSet collects distinct origins, up to maxOrigins.
type originSet map[string]bool

// add reports whether it has added o.
func (s originSet) add(o origin) bool {
	var key strings.Builder
	for _, id := range o {
		key.WriteString(string(id) + " ")
	}
	if s[key.String()] || len(s) == maxOrigins {
		return false
	}
	s[key.String()] = true
	return true
}

// lineage traces the results above a job back to some forks.
type lineage struct {
	graph
	forks    []string
	branches []string        // the forks, and the jobs between them and the job
	descends map[string]bool // has the same jobs
	cache    map[sheaf.RunID][]origin
}

func (g graph) newLineage(name string, forks []string) *lineage {
	l := &lineage{graph: g, forks: forks, descends: map[string]bool{}, cache: map[sheaf.RunID][]origin{}}
	if len(forks) == 0 {
		return l
	}
	for _, job := range g.ancestry(name) {
		if job != name && (slices.Contains(forks, job) || len(l.joined(job)) > 0) {
			l.branches, l.descends[job] = append(l.branches, job), true
		}
	}
	return l
}

// joined returns the edges of a job that lead to a fork.
func (l *lineage) joined(name string) []state.ResultInput {
	return slices.DeleteFunc(slices.Clone(l.edges(name)), func(in state.ResultInput) bool { return !l.descends[in.Job] })
}

func (l *lineage) anyOrigin() origin { return make(origin, len(l.forks)) }

// origins returns the runs of the forks that a run of a job stands for: those that it descends from, and those that would have given it
// the same files. It returns none if runs in between are deleted, or are of versions that followed other jobs.
func (l *lineage) origins(name string, id sheaf.RunID) []origin {
	if known, ok := l.cache[id]; ok {
		return known
	}
	own := l.anyOrigin()
	if i := slices.Index(l.forks, name); i >= 0 {
		own[i] = id
	}
	origins := []origin{own}
	for _, in := range l.joined(name) {
		var merged []origin
		seen := originSet{}
		for _, above := range l.inputOrigins(name, id, in) {
			for _, o := range origins {
				if o.agrees(above) && seen.add(o.merge(above)) {
					merged = append(merged, o.merge(above))
				}
			}
		}
		origins = merged
	}
	l.cache[id] = origins
	return origins
}

// inputOrigins returns the origins of the results that a run has read or covers in one input, the newest first.
func (l *lineage) inputOrigins(name string, id sheaf.RunID, in state.ResultInput) (origins []origin) {
	var reads []sheaf.RunID
	if r := l.Run(id); r != nil {
		reads = append([]sheaf.RunID{l.readFrom(r, in)}, r.Covers[in.Job]...)
	}
	if x := l.job(name); x.Run == id { // known also below level 14, and after the run is deleted
		reads = append(reads, l.lastRead(x, in))
	}
	for _, read := range slices.Backward(reads) {
		if read != "" {
			origins = append(origins, l.origins(in.Job, read)...)
		}
	}
	return origins
}

// readFrom returns the run of an input's job whose result r has read, or "". r may be of a version with other inputs.
func (g graph) readFrom(r *state.Run, in state.ResultInput) sheaf.RunID {
	for _, id := range r.Reads {
		if read := g.Run(id); read != nil && read.Job.Name == in.Job {
			return id
		}
	}
	if id := r.ReadBy(in.Name); g.Run(id) == nil {
		return id
	}
	return ""
}

// match returns one run of each list so that all agree, with each other and with want; nil if there are none. It prefers the earlier runs
// of the earlier lists.
func (l *lineage) match(lists [][]*state.Run, want origin) []*state.Run {
	chosen, tried := make([]*state.Run, len(lists)), make([]originSet, len(lists))
	for i := range tried {
		tried[i] = originSet{}
	}
	var search func(i int, want origin) bool
	search = func(i int, want origin) bool {
		if i == len(lists) {
			return true
		}
		if !tried[i].add(want) {
			return false
		}
		for _, r := range lists[i] {
			chosen[i] = r
			for _, o := range l.origins(r.Job.Name, r.ID) {
				if want.agrees(o) && search(i+1, want.merge(o)) {
					return true
				}
			}
		}
		return false
	}
	if !search(0, want) {
		return nil
	}
	return chosen
}

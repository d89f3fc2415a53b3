package chain

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
)

// row is a slice of a job, with the results that it would read now.
type row struct {
	// Slice is never nil. It has no run unless the job's table has it.
	*state.Slice
	node *node
	// want is the origin that a run would have if it started now. It is complete and consistent only if the row is ready.
	want state.Lineage
	// missing, if set, is a job above that has no usable result for the slice.
	missing *node
	// mixed, if set, is a fork of which the edges deliver different runs.
	mixed *node

	// hasNews means that a matched slice has a fresh result that the last run has not read. Such news make any slice due.
	hasNews bool
	// hasNewLookup means the same of a lookup. That makes only the newest slice due.
	hasNewLookup bool
	// isHeld means that want has an older result of a fork than its newest, because a join has yet to read the older one.
	isHeld bool
}

// isReady reports whether all jobs above have results for the slice, and those agree.
func (r *row) isReady() bool { return !r.lacksResult() && !r.isMixed() }

func (r *row) lacksResult() bool { return r.missing != nil }

func (r *row) isMixed() bool { return r.mixed != nil }

// isNewest reports whether changed lookups repeat this slice.
func (r *row) isNewest() bool { return r.Key == r.node.newest().Key }

// isCurrent reports whether the last run stands for the results that the slice would read now. It may have failed on them.
func (r *row) isCurrent() bool {
	return r.HasRun() && r.isReady() && !differ(r.node.above, r.want, r.Last.Origin)
}

// differ reports whether two lineages have other runs of some jobs.
func differ(jobs []*node, a, b state.Lineage) bool {
	return slices.ContainsFunc(jobs, func(n *node) bool { return a[n.name].Run != b[n.name].Run })
}

// slice returns the job's slice with the values of another job's.
func (n *node) slice(like *state.Slice) *state.Slice {
	if own := n.table.Find(like.Key); own != nil {
		return own
	}
	s := &state.Slice{Values: like.Values, Key: like.Key, Date: like.Date, Names: like.Names}
	s.Last.Began = like.Last.Began
	return s
}

// has reports whether the job has the slice with a key, even if it has not run for it.
func (n *node) has(key string) bool { return n.table.Find(key) != nil || n.isInherited(key) }

func (n *node) isInherited(key string) bool {
	return slices.ContainsFunc(n.leads, func(up *node) bool { return up.table.Find(key) != nil })
}

// allSlices returns the job's own slices and those of its leads, the newest last.
func (n *node) allSlices() []*state.Slice {
	all := append(slices.Clone(n.table.All), n.newest())
	for _, up := range n.leads {
		all = append(all, up.table.All...)
	}
	return n.ownSlices(all)
}

// ownSlices returns the job's slices with the values of some others, each once, the newest last.
func (n *node) ownSlices(others []*state.Slice) (own []*state.Slice) {
	seen := map[string]bool{}
	for _, s := range others {
		if !seen[s.Key] {
			seen[s.Key] = true
			own = append(own, n.slice(s))
		}
	}
	slices.SortFunc(own, state.CompareSlices)
	return own
}

// newest returns the slice that changed lookups repeat: the newest that has run, or else the first that the job is to run.
func (n *node) newest() *state.Slice {
	if n.startsAnew() && n.table.Latest != nil {
		return n.table.Latest
	}
	for _, s := range slices.Backward(n.table.All) {
		if s.HasRun() {
			return s
		}
	}
	first := new(state.Slice)
	for _, up := range n.leads {
		if s := up.newestResult("", nil); s != nil && state.CompareSlices(s, first) > 0 {
			first = s
		}
	}
	return n.slice(first)
}

// startsAnew reports whether each change gives the job's parameters their defaults. Nothing else would ever begin its next day.
func (n *node) startsAnew() bool {
	return !n.hasLeads() && (!n.hasValues() || n.spec().Periodic == nil)
}

// row compares a slice with the jobs above.
func (g *graph) row(n *node, s *state.Slice, choose offer) *row {
	r := &row{Slice: n.slice(s), node: n, want: state.Lineage{}}
	for _, up := range n.edges {
		src := n.source(up, s)
		if !src.exists() || !src.HasResult() {
			r.missing = up
			continue
		}
		offered, isFresh := choose(n, up, src.Slice), r.isFresh(up, &src.Good)
		r.isHeld = r.isHeld || offered[up.name].Run != src.Good.Run
		if isFresh && differ(up.above, offered, r.Last.Origin) {
			r.hasNews, r.hasNewLookup = r.hasNews || !src.isLookup, r.hasNewLookup || src.isLookup
		}
		if r.hasReadNewer(up, &src.Good, isFresh) {
			r.missing = up
		}
		for _, job := range up.above {
			ref := offered[job.name]
			if other, ok := r.want[job.name]; ok && other.Run != ref.Run {
				r.mixed = job
			}
			if len(n.edges) > 1 && g.isDeletedBranch(job, ref) {
				r.missing = job
			}
			r.want[job.name] = ref
		}
	}
	return r
}

// isFresh reports whether a result has come since the job follows up, and since the slice was skipped.
func (r *row) isFresh(up *node, result *state.SliceRun) bool {
	x := r.node.standing
	since, isKnown := x.Since[up.name]
	cameLater := isKnown && result.Recorded > max(since, r.Skipped)
	waitedAtUpgrade := !r.IsSkipped() && slices.Contains(x.Unread, result.Run)
	return cameLater || waitedAtUpgrade
}

// hasReadNewer reports whether the slice has read a result that has replaced this one. Derived slices forget a run with its deletion.
func (r *row) hasReadNewer(up *node, result *state.SliceRun, isFresh bool) bool {
	read := r.Last.Origin[up.name]
	switch {
	case !read.IsSet() || read.Run == result.Run:
		return false
	case read.IsForgotten(): // it is the newer one if this result already existed when the slice ran
		return !isFresh && result.Created < r.Last.Created
	}
	return !up.stands() && read.Key == result.Key && read.Created > result.Created
}

// isDeletedBranch reports whether a run belongs to a follower that was deleted. Its result would agree with any other.
func (g *graph) isDeletedBranch(n *node, ref state.RunRef) bool {
	if n.stands() {
		return false
	}
	r := g.Run(ref.Run)
	return r != nil && r.Standing != nil && len(r.Reads) > 0
}

// isAbandoned reports whether a user has given up the slice, or one that it waits for.
func (r *row) isAbandoned() bool {
	if r.IsSkipped() && !r.hasNews {
		return true
	}
	return !r.isReady() && slices.ContainsFunc(r.node.above, func(up *node) bool {
		src := r.node.source(up, r.Slice)
		return up != r.node && src.isMatch() && src.IsSkipped()
	})
}

// wantsNewer reports whether the slice is to read what is above it now, for its own sake. Lookups reach only the newest slice.
func (r *row) wantsNewer() bool {
	n := r.node
	switch {
	case r.isCurrent() || r.isAbandoned():
		return false
	case r.hasNews || r.wasBlockedBeforeRun():
		return true
	case !r.isNewest():
		return false
	case !r.HasRun(): // before an upgrade, its runs may have expired
		jobHasNeverRun := n.stands() && n.standing.Run == ""
		return !n.hasLeads() || jobHasNeverRun || r.hasNewLookup
	}
	return r.hasNewLookup || r.Slice == n.table.Latest && r.lagsBehind()
}

// wasBlockedBeforeRun reports whether the slice was due once, and has not got its first run yet.
func (r *row) wasBlockedBeforeRun() bool { return r.HasFailed && !r.HasRun() }

// lagsBehind reports whether a job above has a later result than the slice has read, or may get one.
func (r *row) lagsBehind() bool {
	if r.lacksResult() {
		mayGetResult := r.missing.stands() && !r.Last.Origin[r.missing.name].IsForgotten()
		return !r.HasValues() || mayGetResult
	}
	return r.isMixed() || slices.ContainsFunc(r.node.above, func(up *node) bool {
		want, read := r.want[up.name], r.Last.Origin[up.name]
		return want.Run != read.Run && (want.Key == read.Key || want.Created > read.Created)
	})
}

// isDue reports whether the slice is to read what is above it now, for its own sake or for that of a join.
func (g *graph) isDue(r *row) bool {
	if r.wantsNewer() {
		return true
	}
	if r.isCurrent() || !r.HasRun() || r.isAbandoned() || !r.node.repeatsRuns() {
		return false
	}
	return slices.ContainsFunc(g.waitingJoins(r), func(join *row) bool { return !join.lacksResult() && join.isMixed() })
}

// waitingJoins returns the slices of the joins below that read a slice, and have yet to run.
func (g *graph) waitingJoins(r *row) (waiting []*row) {
	if !r.node.isFollower() {
		return nil
	}
	for _, join := range g.joins(r.node) {
		readers := []*state.Slice{r.Slice}
		hasFurtherValues := r.HasValues() && !join.has(r.Key) && !slices.Contains(join.table.Names, r.Names)
		if hasFurtherValues {
			readers = slices.DeleteFunc(join.allSlices(), func(s *state.Slice) bool { return !hasValues(s, r.Values) })
		}
		for _, s := range readers {
			if below := g.row(join, s, g.offerBegun); join.has(s.Key) && below.wantsNewer() {
				waiting = append(waiting, below)
			}
		}
	}
	return waiting
}

// Package chain decides which results the next run of a standing job reads, why the job waits, and which runs retention must keep for it.
// It is pure: all decisions follow from a snapshot, and from the latest plans of other jobs. See ../DESIGN.md.
package chain

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// graph is the jobs of a namespace in a snapshot. Only inputs in on_change are edges: along the others, nothing would catch up.
type graph struct {
	*state.Snapshot
	namespace string

	edgeCache  map[string][]state.ResultInput
	valueCache map[string]startValues
}

func newGraph(snap *state.Snapshot, namespace string) graph {
	return graph{snap, namespace, map[string][]state.ResultInput{}, map[string]startValues{}}
}

func (g graph) job(name string) *state.Standing { return g.Standing(g.namespace, name) }

// inputs returns one input for each job whose results a job reads. Inputs that name a run are left out.
func (g graph) inputs(name string) (inputs []state.ResultInput) {
	x := g.job(name)
	if x == nil {
		return nil
	}
	for _, in := range x.ResultInputs() {
		named := g.Run(sheaf.RunID(in.Job))
		isRepeated := slices.ContainsFunc(inputs, func(other state.ResultInput) bool { return other.Job == in.Job })
		if !isRepeated && (named == nil || named.Job.Namespace != g.namespace) {
			inputs = append(inputs, in)
		}
	}
	return inputs
}

// edges returns one input for each job that a job follows. The caller must not change them.
func (g graph) edges(name string) []state.ResultInput {
	edges, ok := g.edgeCache[name]
	if !ok {
		edges = slices.DeleteFunc(g.inputs(name), func(in state.ResultInput) bool { return !in.Followed })
		g.edgeCache[name] = edges
	}
	return edges
}

// ancestry returns the jobs that a job follows, directly or not, and then the job itself. Each comes after those that it follows.
func (g graph) ancestry(name string) (jobs []string) {
	seen := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		for _, in := range g.edges(name) {
			visit(in.Job)
		}
		jobs = append(jobs, name)
	}
	visit(name)
	return jobs
}

// forks returns the ancestors that a job reaches on two paths without another job in common, the upper ones first. Results that agree on
// these agree on all common ancestors.
func (g graph) forks(name string) (forks []string) {
	if len(g.edges(name)) < 2 {
		return nil
	}
	type branch struct{ edge, fork string } // where it begins: at an input of the job, or at a fork
	branches := map[string]branch{}
	for _, job := range slices.Backward(g.ancestry(name)) {
		own := branches[job]
		if own.fork == job {
			forks = append(forks, job)
		}
		for _, in := range g.edges(job) {
			if job == name {
				own = branch{edge: in.Job}
			}
			if other, ok := branches[in.Job]; ok && other != own {
				branches[in.Job] = branch{fork: in.Job}
			} else {
				branches[in.Job] = own
			}
		}
	}
	slices.Reverse(forks)
	return forks
}

// deletedBranch returns a deleted follower that is above some inputs of a job but not above all, or "". Nothing shows anymore which
// ancestors it shares with the other inputs.
func (g graph) deletedBranch(name string) string {
	edges := g.edges(name)
	if len(edges) < 2 {
		return ""
	}
	for _, job := range g.ancestry(name) {
		if r := g.newestResult(job); g.job(job) != nil || r == nil || r.Standing == nil || len(r.Reads) == 0 {
			continue
		}
		if slices.ContainsFunc(edges, func(in state.ResultInput) bool { return !slices.Contains(g.ancestry(in.Job), job) }) {
			return job
		}
	}
	return ""
}

// hasResult reports whether a run, which may be nil, is complete in this region. Its files may be lost.
func (g graph) hasResult(r *state.Run) bool {
	return r != nil && r.Share == nil && r.CompleteAt(g.Level())
}

// results returns the runs of a job that have a result, the newest first.
func (g graph) results(name string) []*state.Run {
	return slices.DeleteFunc(slices.Collect(g.NewestRuns(g.namespace, name)), func(r *state.Run) bool { return !g.hasResult(r) })
}

// newestResult returns the first of [graph.results], or nil.
func (g graph) newestResult(name string) *state.Run {
	for r := range g.NewestRuns(g.namespace, name) {
		if g.hasResult(r) {
			return r
		}
	}
	return nil
}

// lastRead returns the run whose result x has handled last for an input, or "". It may be deleted.
func (g graph) lastRead(x *state.Standing, in state.ResultInput) sheaf.RunID {
	up := g.job(in.Job)
	belongs := func(id sheaf.RunID) bool {
		if r := g.Run(id); r != nil {
			return r.Job.Name == in.Job
		}
		return up != nil && up.Run == id || id.IsGeneratedFor(in.Job) // nothing else is left of a deleted run
	}
	if i := slices.IndexFunc(x.Read, belongs); i >= 0 {
		return x.Read[i]
	}
	latest := g.ownRun(x.Run)
	if latest == nil {
		return ""
	}
	id := latest.ReadBy(in.Name)
	if covers := latest.Covers[in.Job]; len(covers) > 0 {
		id = covers[len(covers)-1]
	}
	if belongs(id) || latest.Standing.Version == x.Version { // another version may have read another job
		return id
	}
	return ""
}

// ownRun returns a run if a standing job has started it, or nil.
func (g graph) ownRun(id sheaf.RunID) *state.Run {
	if r := g.Run(id); r != nil && r.Standing != nil {
		return r
	}
	return nil
}

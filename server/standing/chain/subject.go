package chain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// sameSubject reports whether the later of two runs of a job replaces the earlier: they differ in the age of their data or in the version
// of their job, but not in their day or another value of a start. If that cannot be shown, they differ.
func (g graph) sameSubject(a, b *state.Run) bool {
	seen := map[[2]*state.Run]bool{}
	var same func(a, b *state.Run) bool
	same = func(a, b *state.Run) bool {
		if seen[[2]*state.Run{a, b}] {
			return true
		}
		seen[[2]*state.Run{a, b}] = true
		return g.sameValues(a, b) && !slices.ContainsFunc(g.subjectEdges(a), func(in state.ResultInput) bool {
			x, y := g.readFrom(a, in), g.readFrom(b, in)
			switch {
			case x == y:
				return false
			case g.Run(x) != nil && g.Run(y) != nil:
				return !same(g.Run(x), g.Run(y))
			}
			return !a.Job.InheritsFrom(in.Name) && g.values(in.Job).mayDiffer
		})
	}
	return same(a, b)
}

// sameValues reports whether the starts of two runs have set the same values.
func (g graph) sameValues(a, b *state.Run) bool {
	if a.Standing == nil || b.Standing == nil || !g.values(a.Job.Name).onlyParams {
		return fsm.SameWork(a.Job, b.Job) // the values may be anywhere in the job
	}
	return a.Job.Params().String() == b.Job.Params().String()
}

// subjectEdges returns the edges that determine a run's subject: those that it takes parameters from, or else all.
func (g graph) subjectEdges(r *state.Run) []state.ResultInput {
	edges := g.edges(r.Job.Name)
	named := slices.DeleteFunc(slices.Clone(edges), func(in state.ResultInput) bool { return !r.Job.InheritsFrom(in.Name) })
	if len(named) > 0 {
		return named
	}
	return edges
}

// startValues describes what the starts of a job can set.
type startValues struct {
	onlyParams bool // the time of a start reaches the job only through its parameters
	mayDiffer  bool // they, or those of a job above it, can set anything
}

func (g graph) values(name string) startValues {
	x := g.job(name)
	if x == nil {
		return startValues{mayDiffer: true}
	}
	v, ok := g.valueCache[name]
	if !ok {
		job := x.Job()
		v.onlyParams = !slices.ContainsFunc(job.StartReferences(), func(r sheaf.StartReference) bool {
			return slices.Contains(sheaf.ScheduleReferences(), r.Name) && !strings.HasPrefix(r.Path, "parameters[")
		})
		v.mayDiffer = !v.onlyParams || len(job.Parameters) > 0 ||
			slices.ContainsFunc(g.edges(name), func(in state.ResultInput) bool { return g.values(in.Job).mayDiffer })
		g.valueCache[name] = v
	}
	return v
}

// successor returns the newest result that replaces that of r, or nil.
func (g graph) successor(r *state.Run) *state.Run {
	for _, later := range g.RunsAfter(r) {
		if g.hasResult(later) && g.sameSubject(r, later) {
			return later
		}
	}
	return nil
}

// forValues returns words that name the parameters of a run, which may be nil, such as " for day=2026-12-01".
func forValues(r *state.Run) string {
	if r == nil || len(r.Job.Parameters) == 0 {
		return ""
	}
	return fmt.Sprintf(" for %.200s", r.Job.Params())
}

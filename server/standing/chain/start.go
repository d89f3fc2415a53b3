package chain

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Start describes a run of a slice. What is empty follows from the job and the time.
type Start struct {
	Values      sheaf.Params // of the slice
	Params      sheaf.Params // those among them that the start must set
	ScheduledMs int64
	Origin      state.Lineage
	Reads       []*state.Run
}

// repetition returns a start that keeps the slice's values. It keeps its scheduled time too, unless new data have come for a slice
// without a date.
func (r *row) repetition(hasSameData bool) Start {
	s, isOwn := Start{Values: r.Values, Params: sheaf.Params{}}, !r.node.isInherited(r.Key)
	if hasSameData || r.IsDated() {
		s.ScheduledMs = cmp.Or(r.Last.ScheduledMs, r.MissedMs)
	}
	hasDefaults := r.HasRun() && !r.Last.Unrepeatable && !r.node.hasChangedSince(&r.Last) && s.ScheduledMs == r.Last.ScheduledMs
	for name, value := range r.Values {
		p := r.node.parameter(name)
		if p == nil || !isOwn {
			continue
		}
		comesFromDefault, comesFromLead := p.From == "" && hasDefaults, p.From != "" && r.node.hasLeads()
		if !comesFromDefault && !comesFromLead {
			s.Params[name] = value
		}
	}
	return s
}

// Repeat returns the start of the slice with some values.
func (e Env) Repeat(x *state.Standing, values sheaf.Params) (Start, error) {
	p := e.newPlanner(x)
	r, wait := p.row(p.job, state.NewSlice(values, p.DateRule()), p.offerInStep), Wait{}
	s := r.repetition(true)
	switch {
	case p.job.has(r.Key) || len(values) == 0:
	case p.job.hasLeads():
		return s, sheaf.NotFound.Errorf("job %q has no slice %.200s", x.Name, values.String()).WithField("slice")
	default:
		s = Start{Params: values}
	}
	ok := r.isReady()
	if ok {
		s.Origin = r.want
		s.Reads, ok = p.resolve(p.reads(p.job, r.want), &wait)
	} else {
		p.explain(r, &wait)
	}
	if !ok {
		return s, sheaf.Conflict.New(wait.Reason)
	}
	return s, nil
}

// Newest returns the start of the newest slice that can run, by request or on schedule. spec has the values that the start gives, and own
// has those of its parameters without from that tell its slices apart.
func (e Env) Newest(x *state.Standing, spec *sheaf.Job, own sheaf.Params, byRequest bool) (Start, error) {
	p, wait := e.newPlanner(x), Wait{}
	if _, _, err := p.Pinned(*spec); err != nil {
		return Start{}, err
	}
	for _, slice := range slices.Backward(p.job.startable(spec, own)) {
		r := p.row(p.job, slice, p.offerInStep)
		s := Start{Origin: r.want}
		if !r.isReady() {
			p.explain(r, &wait)
			if !r.HasRun() {
				continue
			}
			s.Origin = r.Last.Origin
		}
		if p.job.hasLeads() {
			s.Values = maps.Clone(r.Values)
			maps.Copy(s.Values, own)
		}
		reads := p.reads(p.job, s.Origin)
		goesBack := byRequest && slices.ContainsFunc(reads, func(x read) bool { return p.Run(x.Run) == nil })
		if goesBack {
			reads, s.Origin = p.readsBeforeDeleted(r, reads), nil
		}
		var ok bool
		if s.Reads, ok = p.resolve(reads, &wait); ok {
			return s, nil
		} else if !goesBack {
			break
		}
	}
	if wait.Reason == "" {
		return Start{}, state.NoResultWithValues(p.job.leads[0].name, spec)
	}
	return Start{}, sheaf.Conflict.New(wait.Reason).WithHint("wait for the jobs above, or start the one that is missing")
}

// startable returns the slices that have the values of a start, the best last.
func (n *node) startable(spec *sheaf.Job, own sheaf.Params) []*state.Slice {
	if !n.hasLeads() {
		return []*state.Slice{n.newest()}
	}
	contradicts := func(s *state.Slice, values sheaf.Params) bool {
		for name, value := range values {
			if other, ok := s.Values[name]; ok && other != value {
				return true
			}
		}
		return false
	}
	inherited := sheaf.Params{}
	for _, p := range spec.Parameters {
		if p.From != "" && p.Value != nil {
			inherited[p.Name] = *p.Value
		}
	}
	var others, best []*state.Slice
	for _, s := range n.allSlices() {
		switch {
		case !n.isInherited(s.Key) || contradicts(s, inherited):
		case contradicts(s, own):
			others = append(others, s)
		default:
			best = append(best, s)
		}
	}
	return append(others, best...)
}

// readsBeforeDeleted replaces deleted results by those before them. A join takes the ones that have agreed last.
func (p *planner) readsBeforeDeleted(r *row, reads []read) []read {
	if p.job.isJoin() {
		return p.reads(p.job, r.Last.Origin)
	}
	for i, x := range reads {
		isLookup := !slices.Contains(p.job.edges, x.node) || p.job.source(x.node, r.Slice).isLookup
		for run := range p.NewestRuns(p.namespace, x.node.name) {
			if p.Run(reads[i].Run) != nil {
				break
			}
			if run.Job.Trial {
				continue
			}
			if s := p.reader.Derive(run); p.hasResult(run) && (s.Key == x.Key || isLookup && (!r.IsDated() || s.Date <= r.Date)) {
				reads[i].RunRef = s.Last.RunRef
			}
		}
	}
	return reads
}

// IsSuperseded reports whether a job has published a later date than that of some values to an address, or is doing so.
func (e Env) IsSuperseded(x *state.Standing, values sheaf.Params, address string) bool {
	date, digest := e.Snapshot.DateRule().Date(values), state.ShortDigest(address)
	return date != "" && slices.ContainsFunc(e.newPlanner(x).job.table.All, func(s *state.Slice) bool {
		return s.Date > date && (s.Good.Address == digest || !s.Last.HasEnded() && s.Last.Address == digest)
	})
}

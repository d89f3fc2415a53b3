package server

import (
	"cmp"
	"context"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/chain"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// SliceDetail says how much a description of a standing job has of its slices.
type SliceDetail int

// The details of a description.
const (
	CountSlices SliceDetail = iota
	OpenSlices
	AllSlices
)

// backfillSurveyTimeout bounds the listings of one plan. Most plans have four slices, each of which was listed within 3 s at its start.
const backfillSurveyTimeout = 15 * time.Second

// scheduledDays is how far [sheaf.Standing.ScheduledDates] reaches in each direction: the width of the web page's grid.
const scheduledDays = 400

// chainEnv adds what the leader knows, if this server is the leader.
func (s *Server) chainEnv(snap *state.Snapshot, namespace string) chain.Env {
	if t := s.term.Load(); t != nil {
		return t.Triggers.Env(snap, namespace)
	}
	return chain.Env{Snapshot: snap, NowMs: snap.TimeMs()}
}

// DescribeStanding returns what callers may know of a standing job.
func (s *Server) DescribeStanding(snap *state.Snapshot, x *state.Standing, detail SliceDetail) sheaf.Standing {
	out, env := snap.Describe(x), s.chainEnv(snap, x.Namespace)
	var all []sheaf.Slice
	all, out.Unread = env.Status(x)
	for _, slice := range all {
		if slice.State.IsOpen() {
			out.NotDone++
		}
		if slice.State.NeedsRepair() {
			out.NeedRepair++
		}
		if slice.State == sheaf.SliceBlocked { // the log records it after a minute
			out.Blocked = cmp.Or(out.Blocked, x.Slices.Edit(slice.Params, sheaf.CurrentDateRule).Blocked)
		}
		if detail == AllSlices || detail == OpenSlices && slice.State.IsOpen() {
			out.Slices = append(out.Slices, slice)
		}
	}
	if detail == AllSlices {
		out.ScheduledDates = env.ScheduledDates(x, scheduledDays)
	}
	if detail != CountSlices {
		matches := env.Matches(x)
		for i, in := range out.Inputs {
			out.Inputs[i].Match = matches[in.Name]
		}
	}
	return out
}

// findSlices returns a standing job, and what its slices are compared with.
func (s *Server) findSlices(namespace, name string) (*state.Standing, chain.Env, error) {
	_, err := s.currentTerm()
	snap := s.Snapshot()
	x := snap.Standing(namespace, name)
	if err == nil && x == nil {
		err = fsm.ErrNoStanding(namespace, name)
	}
	return x, s.chainEnv(snap, namespace), err
}

// PlanBackfill returns what some slices of a standing job need next. It starts nothing.
func (s *Server) PlanBackfill(ctx context.Context, namespace, name string, req sheaf.BackfillRequest) (sheaf.BackfillPlan, error) {
	if len(req.Slices) > sheaf.MaxSlices {
		return sheaf.BackfillPlan{}, sheaf.TooLarge.Errorf("the request has %d slices", len(req.Slices)).WithLimitf("%d", sheaf.MaxSlices)
	}
	x, env, err := s.findSlices(namespace, name)
	if err != nil {
		return sheaf.BackfillPlan{}, err
	}
	if t := s.term.Load(); t != nil {
		ctx, cancel := context.WithTimeout(ctx, backfillSurveyTimeout)
		defer cancel()
		env.HasRepairedSource = func(job *state.Standing, slice *state.Slice) bool {
			return ctx.Err() == nil && t.Triggers.HasRepairedSource(ctx, job, slice)
		}
		env.IsCorrected = func(job *state.Standing, slice *state.Slice) bool {
			return ctx.Err() == nil && t.Triggers.IsCorrected(ctx, job, slice)
		}
	}
	return env.Backfill(x, req)
}

// SkipSlice gives up a slice of a standing job, unless it is done.
func (s *Server) SkipSlice(ctx context.Context, namespace, name string, values sheaf.Params) error {
	if len(values) == 0 {
		return sheaf.Invalid.New("no slice is named").WithField("params")
	}
	x, env, err := s.findSlices(namespace, name)
	if err != nil {
		return err
	}
	slice, err := env.Slice(x, values)
	if err != nil {
		return err
	}
	if slice.State == sheaf.SliceDone {
		return sheaf.Conflict.Errorf("job %q is done with %.200s", name, values.String()).WithHint("skip it in the job that is not")
	}
	_, err = s.write(ctx, &fsm.SkipSlice{Namespace: namespace, Name: name, Slice: fsm.NewSliceRecord(slice.Params, nil)})
	return err
}

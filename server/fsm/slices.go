package fsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// NewSliceRecord encodes the values and the origin of a slice. Either may be empty.
func NewSliceRecord(values sheaf.Params, origin state.Lineage) *SliceRecord {
	r := new(SliceRecord)
	r.ValuesJson, _ = json.Marshal(values) // both have only plain values
	r.OriginJson, _ = json.Marshal(origin)
	return r
}

func (r *SliceRecord) values() (values sheaf.Params) {
	_ = json.Unmarshal(r.GetValuesJson(), &values) // a start may have no record
	return values
}

func (r *SliceRecord) origin() (origin state.Lineage) {
	_ = json.Unmarshal(r.GetOriginJson(), &origin) // likewise
	return origin
}

// storeDerivedSlices stores the slices that the leader has derived at each poll so far. So raising the level changes no plan.
func (s *step) storeDerivedSlices() {
	for _, x := range s.AllStanding() {
		x = s.withSlices(x)
		if x.Run != "" { // each day up to its newest may have expired with its runs
			x.Forgotten = time.UnixMilli(s.TimeMs()).UTC().Format(time.DateOnly)
			if all := x.Slices.All; len(all) > 0 {
				x.Forgotten = all[len(all)-1].Date
			}
		}
		x.Unread = slices.Concat(x.Unread, s.livePlainRuns(x))
		s.PutStanding(x)
	}
}

// livePlainRuns returns the unfinished runs of the jobs that x follows, and that have no table to record their end.
func (s *step) livePlainRuns(x *state.Standing) (ids []sheaf.RunID) {
	for _, in := range x.ResultInputs() {
		if !in.Followed || s.Standing(x.Namespace, in.Job) != nil {
			continue
		}
		for _, slice := range s.SliceReader(x.Namespace).Table(in.Job).All {
			if slice.Last.Status == "" {
				ids = append(ids, slice.Last.Run)
			}
		}
	}
	return ids
}

// withSlices returns a copy of a stored job that has slices, and knows since when it follows each job.
func (s *step) withSlices(old *state.Standing) *state.Standing {
	x := *old
	x.Slices, x.Since, x.Read, x.Deleted = s.SliceReader(x.Namespace).Table(x.Name), nil, nil, state.DeletedRun{}
	if latest := x.Slices.Latest; old.Slices == nil && latest != nil && latest.Last.Version > 0 { // it may have had a table before
		x.Forgotten = x.Slices.All[len(x.Slices.All)-1].Date
	}
	for _, in := range x.ResultInputs() {
		if !in.Followed {
			continue
		}
		if x.Since == nil {
			x.Since = map[string]uint64{}
		}
		x.Since[in.Job] = cmp.Or(old.Since[in.Job], s.Index())
	}
	return &x
}

// putSlice changes x, which must be a copy.
func (s *step) putSlice(x *state.Standing, slice *state.Slice) {
	slice.Modified, slice.ModifiedMs = s.Index(), s.TimeMs()
	x.Slices = x.Slices.With(slice)
}

// recordRun changes x, which must be a copy.
func (s *step) recordRun(x *state.Standing, values sheaf.Params, run state.SliceRun) {
	slice := x.Slices.Edit(values, s.DateRule())
	run.Recorded = s.Index()
	slice.Record(run)
	s.putSlice(x, slice)
}

// slicesOfRun returns the slices whose last run has an ID. They are several if their inputs have the same files.
func slicesOfRun(x *state.Standing, id sheaf.RunID) (found []*state.Slice) {
	for _, slice := range x.Slices.All {
		if slice.Last.Run == id {
			found = append(found, slice)
		}
	}
	return found
}

// previousData returns the digests with which those of a start are compared.
func previousData(x *state.Standing, c *StartStanding) []state.InputDigest {
	if x.Slices != nil {
		if slice := x.Slices.Find(state.SliceKey(c.Slice.values())); slice != nil {
			return slice.Last.Data
		}
	}
	return x.Data
}

// checkSliceLimit rejects a start that adds a slice to a full table. A first job keeps each slice until all its followers are done.
func checkSliceLimit(x *state.Standing, c *StartStanding) error {
	if x.Slices == nil || len(x.Slices.All) < sheaf.MaxSlices {
		return nil
	}
	values, job := c.Slice.values(), new(sheaf.Job)
	if isFollowing := c.Changed && len(values) > 0; isFollowing {
		return nil
	}
	if len(values) == 0 && json.Unmarshal(c.JobJson, job) == nil && job.Params() != nil {
		values = *job.Params()
	}
	if x.Slices.Find(state.SliceKey(values)) != nil {
		return nil
	}
	return errTooManySlices(x)
}

func errTooManySlices(x *state.Standing) error {
	return sheaf.TooLarge.Errorf("job %q has too many slices that are not done, here or in its followers", x.Name).
		WithLimitf("%d", sheaf.MaxSlices).WithHint("wait for them, or use `agent standing backfill` or `agent standing skip`")
}

// recordStart records the latest run of x, which must be a copy.
func (s *step) recordStart(x *state.Standing, c *StartStanding) {
	// The runs that it has replaced have ended meanwhile. So may it, before its slice was known.
	before := x.Slices
	x.Slices = s.Standing(x.Namespace, x.Name).Slices.Without(func(slice *state.Slice) bool {
		return slice.Last.Run == x.Run && before.Find(slice.Key) == nil
	})
	derived := s.SliceReader(x.Namespace).Derive(s.Run(x.Run).Run)
	values, run := derived.Values, derived.Last
	if planned := c.Slice.values(); len(planned) > 0 {
		values = planned
		if x.Slices.Find(state.SliceKey(values)) != nil { // a repetition keeps its place
			run.Began = 0
		}
	}
	if planned := c.Slice.origin(); len(planned) > 0 {
		run.Origin = planned
	}
	run.Data = inputDigests(c)
	s.recordRun(x, values, run)
}

// recordMissed adds the slices of starts that were not made to x, which must be a copy. It reports whether any of them is new.
func (s *step) recordMissed(x *state.Standing, missed []*MissedSlice) (isAnyNew bool) {
	for _, m := range missed {
		if x.Slices == nil || len(x.Slices.All) >= sheaf.MaxSlices {
			break
		}
		if slice := x.Slices.Edit(m.Slice.values(), s.DateRule()); slice.HasValues() && !slice.HasRun() && !slice.IsSkipped() {
			slice.MissedMs, slice.HasFailed, isAnyNew = m.DueMs, true, true
			s.putSlice(x, slice)
		}
	}
	return isAnyNew
}

// recordEnd records the end of a run in the slices of its job.
func (s *step) recordEnd(r *state.Run) {
	old := s.Standing(r.Job.Namespace, r.Job.Name)
	if old == nil || r.Share != nil {
		return
	}
	x, own := *old, slicesOfRun(old, r.ID)
	if len(own) == 0 { // a newer run has begun, or a user has submitted this one
		own = append(own, s.SliceReader(x.Namespace).Derive(r))
	}
	for _, slice := range own {
		run := slice.Last
		run.Status = r.Status
		s.recordRun(&x, slice.Values, run)
	}
	s.PutStanding(&x)
}

// editStanding returns a copy of the job that a command names, unless it has changed after an index.
func (s *step) editStanding(c StandingName, modified uint64) (*state.Standing, error) {
	x := s.Standing(c.GetNamespace(), c.GetName())
	switch {
	case x == nil:
		return nil, ErrNoStanding(c.GetNamespace(), c.GetName())
	case x.Slices == nil:
		return nil, sheaf.Conflict.Errorf("slices need level %d of the log, and it is at level %d", level.Slices, s.Level())
	case x.Modified > modified:
		return nil, sheaf.Conflict.Errorf("standing job %q was changed in the meantime", x.Name)
	}
	return new(*x), nil
}

func (s *step) updateSlice(c *UpdateSlice) error {
	x, err := s.editStanding(c, c.Modified)
	if err != nil {
		return err
	}
	base, values := x.Slices.Find(c.Base), c.Slice.values()
	if base == nil {
		return sheaf.Conflict.Errorf("standing job %q has no such slice", x.Name)
	}
	if x.Slices.Edit(values, s.DateRule()).HasFailed && base.Last.Status == sheaf.RunSucceeded {
		s.notify(x.Job(), state.Notification{Message: values.String() + " is up to date", Params: &values}, sheaf.NotifyRecovered)
	}
	run := base.Last
	run.Origin = c.Slice.origin()
	s.recordRun(x, values, run)
	s.PutStanding(x)
	return nil
}

func (s *step) blockSlice(c *BlockSlice) error {
	x, err := s.editStanding(c, c.Modified)
	if err != nil {
		return err
	}
	slice := x.Slices.Edit(c.Slice.values(), s.DateRule())
	slice.Blocked = ""
	if c.Blocked {
		slice.Blocked = StoredReason(c.Reason)
	}
	if c.Blocked && !slice.HasFailed {
		slice.HasFailed = true
		message := truncate(fmt.Sprintf("%.200s is blocked: %s", slice.Values.String(), c.Reason), maxMessage)
		s.notify(x.Job(), state.Notification{Message: message, Params: &slice.Values}, sheaf.NotifyFailed, sheaf.NotifyLate)
	}
	s.putSlice(x, slice)
	s.PutStanding(x)
	return nil
}

func (s *step) skipSlice(c *SkipSlice) error {
	x, err := s.editStanding(c, s.Index())
	if err != nil {
		return err
	}
	slice := x.Slices.Edit(c.Slice.values(), s.DateRule())
	if r := s.Peek(slice.Last.Run); r != nil && !r.Status.Terminal() {
		return sheaf.Conflict.Errorf("run %s is working on %s", r.ID, slice.Values.String()).
			WithHintf("stop it first: agent job stop %s", r.ID)
	}
	if len(x.Slices.All) >= sheaf.MaxSlices && x.Slices.Find(slice.Key) == nil && len(x.Since) == 0 {
		return errTooManySlices(x)
	}
	slice.Skipped, slice.Blocked, slice.HasFailed = s.Index(), "", false
	s.putSlice(x, slice)
	s.PutStanding(x)
	return nil
}

func (s *step) forgetSlices(c *ForgetSlices) error {
	x, err := s.editStanding(c, s.Index())
	if err != nil {
		return err
	}
	isForgotten := map[*state.Slice]bool{}
	for _, key := range c.Keys {
		if slice := x.Slices.Find(key); slice != nil && slice.Modified <= c.Index {
			isForgotten[slice], x.Forgotten = true, max(x.Forgotten, slice.Date)
		}
	}
	x.Slices = x.Slices.Without(func(slice *state.Slice) bool { return isForgotten[slice] })
	s.PutStanding(x)
	return nil
}

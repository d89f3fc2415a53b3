package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// RunRef names a run of a slice.
type RunRef struct {
	Key       string      `json:"key,omitempty"` // of the slice
	Run       sheaf.RunID `json:"run,omitempty"`
	Created   uint64      `json:"created,omitempty"` // as in the run; 0 if that was deleted before the slice was derived
	Began     uint64      `json:"began,omitempty"`   // when the first job was started for the slice; it orders those of one date
	ByRequest bool        `json:"byRequest,omitempty"`
}

// IsSet reports whether it names a run.
func (r RunRef) IsSet() bool { return r.Run != "" }

// IsForgotten reports whether only the ID of the run is known, because it was deleted before its slice was derived.
func (r RunRef) IsForgotten() bool { return r.IsSet() && r.Created == 0 }

// Lineage has one run of each of some jobs.
type Lineage map[string]RunRef

// SliceRun is what a slice remembers of a run, also after that is deleted.
type SliceRun struct {
	RunRef
	Status       sheaf.RunStatus `json:"status,omitempty"`   // empty until it has ended
	Version      uint64          `json:"version,omitempty"`  // of the standing job
	Recorded     uint64          `json:"recorded,omitempty"` // the index of the last change; 0 if it was derived
	Origin       Lineage         `json:"origin,omitempty"`   // the runs of the jobs above whose results it stands for
	Data         []InputDigest   `json:"data,omitempty"`
	ScheduledMs  int64           `json:"scheduled,omitempty"`    // if its job depends on that time
	Work         string          `json:"work,omitempty"`         // then also a digest of its [Work]
	Address      string          `json:"address,omitempty"`      // a digest of where it publishes
	Unrepeatable bool            `json:"unrepeatable,omitempty"` // see [Run.IsRepeatable]
}

// HasEnded reports whether the run has ended, in any way.
func (r *SliceRun) HasEnded() bool { return r.Status != "" }

// Succeeded reports whether the run has ended with a result, which may be gone by now.
func (r *SliceRun) Succeeded() bool { return r.Status == sheaf.RunSucceeded }

// Failed reports whether the run has failed. A cancelled one has not.
func (r *SliceRun) Failed() bool { return r.Status == sheaf.RunFailed }

// IsDerived reports whether the record was derived from its run, and not stored when that started. Those from before level 18 are.
func (r *SliceRun) IsDerived() bool { return r.Recorded == 0 }

// IsSurveyed reports whether the digests of the run's inputs are known.
func (r *SliceRun) IsSurveyed() bool { return r.Data != nil }

// IsOfStanding reports whether a standing job has started the run. A user may also submit a job of the same name.
func (r *SliceRun) IsOfStanding() bool { return r.Version > 0 }

// Lineage returns the origin of a run of a job, with the run itself.
func (r *SliceRun) Lineage(job string) Lineage {
	all := Lineage{job: r.RunRef}
	maps.Copy(all, r.Origin)
	return all
}

// Slice is the work of a standing job for some values. A Slice in a table never changes.
type Slice struct {
	Values sheaf.Params `json:"values,omitempty"`
	Last   SliceRun     `json:"last,omitzero"` // empty if it was only blocked or skipped
	Good   SliceRun     `json:"good,omitzero"` // the last run that has succeeded

	IsRepeated bool   `json:"repeated,omitempty"` // it has had a result before Good
	HasFailed  bool   `json:"failed,omitempty"`   // it has failed or was blocked since its last success
	Blocked    string `json:"blocked,omitempty"`  // the reason
	Skipped    uint64 `json:"skipped,omitempty"`  // the index at which a user has given it up
	MissedMs   int64  `json:"missed,omitempty"`   // its scheduled time, if that start was not made and it has had no run since
	Modified   uint64 `json:"modified,omitempty"`
	ModifiedMs int64  `json:"modifiedMs,omitempty"`

	// These follow from Values, and Date also from the level.
	Key, Date, Names string `json:"-"`
}

// HasValues reports whether the slice is for some values. A job without parameters has only the slice without them.
func (s *Slice) HasValues() bool { return s.Key != "" }

// IsDated reports whether one of its values is a date.
func (s *Slice) IsDated() bool { return s.Date != "" }

// HasRun reports whether a run was ever started for the slice.
func (s *Slice) HasRun() bool { return s.Last.IsSet() }

// HasResult reports whether one of its runs has succeeded. That may be deleted or lost by now.
func (s *Slice) HasResult() bool { return s.Good.IsSet() }

// IsBlocked reports whether the log has recorded that the slice cannot start. Its next run ends that.
func (s *Slice) IsBlocked() bool { return s.Blocked != "" }

// IsMissed reports whether the slice's start was due while no leader could make it. Its first run ends that.
func (s *Slice) IsMissed() bool { return s.MissedMs != 0 }

// IsSkipped reports whether a user has given up the slice. Its next run ends that.
func (s *Slice) IsSkipped() bool { return s.Skipped > 0 }

// ShortDigest identifies a value by its JSON.
func ShortDigest(value any) string {
	text, err := json.Marshal(value)
	must(err) // it is a part of a job
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12])
}

// SliceKey identifies some values. It is empty if there are none.
func SliceKey(values sheaf.Params) string {
	if len(values) == 0 {
		return ""
	}
	return ShortDigest(values)
}

// DateRule returns the rule by which slices and results are ordered.
func (v *view) DateRule() sheaf.DateRule { return level.DateRule(v.Level()) }

// NewSlice returns a slice without a run.
func NewSlice(values sheaf.Params, rule sheaf.DateRule) *Slice {
	s := &Slice{Values: values}
	s.complete(rule)
	return s
}

func (s *Slice) complete(rule sheaf.DateRule) {
	s.Key, s.Date, s.Names = SliceKey(s.Values), rule.Date(s.Values), strings.Join(slices.Sorted(maps.Keys(s.Values)), " ")
}

// Record notes that a run has started or ended, or stands for other results. An older run never replaces a newer one. It changes s,
// which must be a copy.
func (s *Slice) Record(r SliceRun) {
	r.Key = s.Key
	var above uint64
	for _, ref := range r.Origin {
		if ref.Key == s.Key {
			above = max(above, ref.Began)
		}
	}
	r.Began = cmp.Or(above, r.Began, s.Last.Began, r.Created)
	if r.Created >= s.Last.Created {
		s.Last, s.Blocked, s.Skipped, s.MissedMs = r, "", 0, 0
		s.HasFailed = r.Status == sheaf.RunFailed || s.HasFailed && r.Status != sheaf.RunSucceeded
	}
	if r.Run == s.Good.Run || r.Status == sheaf.RunSucceeded && r.Created >= s.Good.Created {
		s.IsRepeated = s.IsRepeated || s.Good.Run != "" && s.Good.Run != r.Run
		s.Good = r
	}
}

// CompareSlices orders slices, the newest last.
func CompareSlices(a, b *Slice) int {
	return cmp.Or(cmp.Compare(a.Date, b.Date), cmp.Compare(a.Last.Began, b.Last.Began), cmp.Compare(a.Key, b.Key))
}

// SliceTable has the slices of a job. It never changes.
type SliceTable struct {
	All      []*Slice // the newest last
	Latest   *Slice   // whose run was started last; nil if none has one
	Names    []string // each value of [Slice.Names]
	Modified uint64   // the highest of a slice
	byKey    []*Slice
}

// NewSliceTable returns the table of some slices, which are in order.
func NewSliceTable(all []*Slice) *SliceTable {
	return summarize(all, slices.SortedFunc(slices.Values(all), func(a, b *Slice) int { return compareKey(a, b.Key) }))
}

func compareKey(s *Slice, key string) int { return cmp.Compare(s.Key, key) }

func summarize(all, byKey []*Slice) *SliceTable {
	t := &SliceTable{All: all, byKey: byKey}
	for _, s := range all {
		t.Modified = max(t.Modified, s.Modified)
		if s.Last.Run != "" && (t.Latest == nil || s.Last.Created >= t.Latest.Last.Created) {
			t.Latest = s
		}
		if !slices.Contains(t.Names, s.Names) {
			t.Names = append(t.Names, s.Names)
		}
	}
	return t
}

// IsEmpty reports whether the job has no slice yet.
func (t *SliceTable) IsEmpty() bool { return len(t.All) == 0 }

// Find returns the slice with a key, or nil.
func (t *SliceTable) Find(key string) *Slice {
	if i, ok := slices.BinarySearchFunc(t.byKey, key, compareKey); ok {
		return t.byKey[i]
	}
	return nil
}

// Edit returns a copy of the slice with some values, or a new one.
func (t *SliceTable) Edit(values sheaf.Params, rule sheaf.DateRule) *Slice {
	if s := t.Find(SliceKey(values)); s != nil {
		return new(*s)
	}
	return NewSlice(values, rule)
}

// Reordered returns the table with the dates and the order of another rule.
func (t *SliceTable) Reordered(rule sheaf.DateRule) *SliceTable {
	all := make([]*Slice, len(t.All))
	for i, s := range t.All {
		all[i] = new(*s)
		all[i].complete(rule)
	}
	slices.SortFunc(all, CompareSlices)
	return NewSliceTable(all)
}

// With returns the table with a new or changed slice.
func (t *SliceTable) With(s *Slice) *SliceTable {
	old := t.Find(s.Key)
	replace := func(list []*Slice, compare func(a, b *Slice) int) []*Slice {
		list = slices.DeleteFunc(slices.Clone(list), func(other *Slice) bool { return other == old })
		i, _ := slices.BinarySearchFunc(list, s, compare)
		return slices.Insert(list, i, s)
	}
	return summarize(replace(t.All, CompareSlices), replace(t.byKey, func(a, b *Slice) int { return compareKey(a, b.Key) }))
}

// Without returns the table without some slices.
func (t *SliceTable) Without(isRemoved func(*Slice) bool) *SliceTable {
	return summarize(slices.DeleteFunc(slices.Clone(t.All), isRemoved), slices.DeleteFunc(slices.Clone(t.byKey), isRemoved))
}

// NeedsRepair reports whether a slice has failed or is blocked. t may be nil.
func (t *SliceTable) NeedsRepair() bool {
	return t != nil && slices.ContainsFunc(t.All, func(s *Slice) bool {
		return s.IsBlocked() || s.HasValues() && !s.IsSkipped() && (s.IsMissed() || s.Last.HasEnded() && !s.Last.Succeeded())
	})
}

package sheaf

import (
	"cmp"
	"strings"
	"time"
)

// MaxSlices bounds the slices of a standing job. Finished ones are forgotten long before, so it limits those that are not done.
const MaxSlices = 10_000

// SliceState is the state of a [Slice].
type SliceState string

// The states of a slice.
const (
	SliceDone      SliceState = "done"
	SliceSkipped   SliceState = "skipped" // by a user, here or in a job above
	SliceMissing   SliceState = "missing" // it has no run, and only a backfill starts one
	SliceWaiting   SliceState = "waiting"
	SliceRunning   SliceState = "running"
	SliceBlocked   SliceState = "blocked" // no work under way will end its wait
	SliceFailed    SliceState = "failed"
	SliceCancelled SliceState = "cancelled"
)

// IsOpen reports whether a slice in this state is begun and not done.
func (s SliceState) IsOpen() bool { return s == SliceWaiting || s == SliceRunning || s.NeedsRepair() }

// NeedsRepair reports whether a slice stays in this state until a user acts.
func (s SliceState) NeedsRepair() bool {
	return s == SliceBlocked || s == SliceFailed || s == SliceCancelled
}

// Slice is the work of a standing job for one value of each parameter, such as a day.
type Slice struct {
	Params   Params     `json:"params"`             // its values
	State    SliceState `json:"state"`              // done, skipped, missing, waiting, running, blocked, failed or cancelled
	Reason   string     `json:"reason,omitempty"`   // why it is not done
	Run      RunID      `json:"run,omitempty"`      // its last run, which may be deleted
	Outdated bool       `json:"outdated,omitempty"` // it is done, but by an older version of the job, or with older lookups
}

// BackfillRequest asks what some slices of a job, and of the jobs above and below it, need next.
type BackfillRequest struct {
	Slices   []Params `json:"slices,omitempty"`   // the oldest first; default: all that need a repair
	Outdated bool     `json:"outdated,omitempty"` // repeat those of older code or lookups too
	// Since is the Index of a backfill's first plan. Runs that have failed since are not repeated.
	Since uint64 `json:"since,omitempty"`
}

// BackfillPlan is the reply to a [BackfillRequest].
type BackfillPlan struct {
	Index  uint64          `json:"index"`  // of the state that it follows from
	Slices []BackfillSlice `json:"slices"` // in the order of the request
}

// BackfillSlice is what one slice needs. It is done if it has no starts and no obstacle, and is not active.
type BackfillSlice struct {
	Params    Params          `json:"params"`              // its values
	Starts    []BackfillStart `json:"starts,omitempty"`    // its topmost steps that need a run
	Active    bool            `json:"active,omitempty"`    // work is under way
	Obstacle  string          `json:"obstacle,omitempty"`  // why it cannot be completed
	Forgotten bool            `json:"forgotten,omitempty"` // a step that seems to be missing may have been done long ago
	// Kept lists the finished steps above a failed one that read data from outside the pipeline, and that the backfill does not repeat.
	Kept []BackfillStart `json:"kept,omitempty"`
}

// BackfillStart is a run that a backfill needs.
type BackfillStart struct {
	Job    string `json:"job"`    // a standing job
	Params Params `json:"params"` // the values of its slice
	Reason string `json:"reason"` // missing, failed, cancelled, blocked, gone, outdated or changed; done if it is kept
}

// timeSuffix follows a job's name in the name of a value that is the scheduled time of its run. No parameter has a dot in its name.
const timeSuffix = ".time"

// TimeValue returns the name of the value that separates the slices of a job whose work depends on its scheduled time.
func TimeValue(job string) string { return job + timeSuffix }

// IsDate reports whether a value begins with an ISO date.
func IsDate(value string) bool {
	if len(value) < len(time.DateOnly) || value[4] != '-' {
		return false
	}
	_, err := time.Parse(time.DateOnly, value[:len(time.DateOnly)])
	return err == nil
}

// shortDate returns the ISO form of a month such as 2026-11, or of a day such as 20261201, and "" for any other value. Numbers of other
// centuries are more likely IDs.
func shortDate(value string) string {
	if !strings.HasPrefix(value, "19") && !strings.HasPrefix(value, "20") {
		return ""
	}
	if day, err := time.Parse("20060102", value); err == nil {
		return day.Format(time.DateOnly)
	}
	if _, err := time.Parse("2006-01", value); err == nil {
		return value
	}
	return ""
}

// DateRule says which values are dates. Old logs replay by the rule of their time.
type DateRule uint8

// The rules for dates.
const (
	CurrentDateRule DateRule = iota // also months, and days without dashes
	FirstDateRule                   // only values that begin with an ISO date
)

// Date returns the date of some values in a form that sorts, or "". It is the greatest ISO date, or else the date of a scheduled time, or
// else the greatest month or day without dashes.
func (r DateRule) Date(values Params) string {
	var date, scheduled, short string
	for name, value := range values {
		switch {
		case !IsDate(value):
			if r == CurrentDateRule {
				short = max(short, shortDate(value))
			}
		case strings.HasSuffix(name, timeSuffix):
			scheduled = max(scheduled, value[:len(time.DateOnly)])
		default:
			date = max(date, value)
		}
	}
	return cmp.Or(date, scheduled, short)
}

// Date is [DateRule.Date] by the current rule.
func (p *Params) Date() (date string) { return CurrentDateRule.Date(*p) }

// Submission is when a run of a job was submitted, and with which values. Those may be nil.
type Submission struct {
	Params *Params
	Time   time.Time
	Rule   DateRule
}

// maxZoneOffset is how far the date of a time zone is ahead of that of UTC at most.
const maxZoneOffset = 14 * time.Hour

// HasLaterDate reports whether a run is for a later date than another one of its job, and so is the newer one, whichever was submitted
// last. A date that was in the future does not count: one typing error would hold back all runs until then.
func (s Submission) HasLaterDate(other Submission) bool {
	if s.Params == nil || other.Params == nil {
		return false
	}
	date, otherDate := s.Rule.Date(*s.Params), other.Rule.Date(*other.Params)
	today := s.Time.UTC().Add(maxZoneOffset).Format(time.DateOnly)
	return otherDate != "" && date > otherDate && date[:min(len(date), len(today))] <= today
}

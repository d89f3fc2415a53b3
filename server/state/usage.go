package state

import (
	"cmp"
	"encoding/binary"
	"iter"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// The daily sums are in the memory of every server, and in every snapshot.
const (
	// UsageDays is how many days with usage are kept: a year, and a month to bill it. Days without usage do not count, so that a clock
	// that jumps ahead deletes nothing.
	UsageDays = 400
	// MaxDailySubmitters limits the sums of a day that name their submitter, in all namespaces together.
	MaxDailySubmitters = 200
)

// DayMs is the length of a day. Day n begins at n*DayMs in Unix milliseconds.
const DayMs = 24 * 60 * 60 * 1000

// EarlierDays is the day of the sums that hold all days that are no longer kept, one per namespace. With them, metrics never decrease.
const EarlierDays = 0

// DailyUsage is the usage of a submitter in a namespace on one day. A DailyUsage in a snapshot never changes.
type DailyUsage struct {
	Day       uint32            `json:"day"`
	Namespace string            `json:"namespace"`
	Submitter string            `json:"submitter"`
	Totals    sheaf.UsageTotals `json:"totals"`
	// Home is the region whose shares have used it. Such a sum has no submitter, and the home has charged the same to its runs.
	Home string `json:"home,omitempty"`
}

// usageCounts spares the commit path from counting rows.
type usageCounts struct {
	Day        uint32 `json:"day"`        // the latest with usage
	Days       int    `json:"days"`       // that are kept
	Submitters int    `json:"submitters"` // named on Day
}

func dayKey(day uint32) []byte { return binary.BigEndian.AppendUint32(nil, day) }

func (u *DailyUsage) key() ([]byte, bool) {
	key := append(dayKey(u.Day), jobKey(u.Namespace, u.Submitter)...)
	if u.Home != "" {
		key = append(key, nameKey(u.Home)...)
	}
	return key, true
}

// DailyUsage returns all daily sums, oldest first.
func (s *Snapshot) DailyUsage() iter.Seq[*DailyUsage] {
	return scan[*DailyUsage](s, tableUsage, byID, nil)
}

// WatchUsage returns a channel that is closed when a daily sum changes.
func (s *Snapshot) WatchUsage() <-chan struct{} { return s.watch(tableUsage) }

// Charge adds usage to the run, and to its daily sum when the transaction commits.
func (r *RunTxn) Charge(u sheaf.UsageTotals) {
	isCounted := r.Share == nil || r.level >= level.Shares && r.Share.Lists == ""
	if r.level >= level.Teams && isCounted && u != (sheaf.UsageTotals{}) {
		r.Change().Totals.Add(u)
		r.charged.Add(u)
	}
}

// wholeTotals returns the totals of a run, or nil if it was submitted before usage was recorded.
func (r *Run) wholeTotals() *sheaf.UsageTotals {
	if r.Totals.Runs == 0 {
		return nil
	}
	totals := r.Totals
	return &totals
}

// addDailyUsage adds the charges of this transaction to the run's sum of today.
func (t *Txn) addDailyUsage(r *RunTxn) {
	if r.charged == (sheaf.UsageTotals{}) {
		return
	}
	counts := &t.meta.Usage
	if today := uint32(max(t.TimeMs()/DayMs, EarlierDays+1)); today != counts.Day {
		if counts.Days == UsageDays {
			t.foldOldestDay()
		}
		*counts = usageCounts{Day: today, Days: min(counts.Days+1, UsageDays)}
	}
	u := &DailyUsage{Day: counts.Day, Namespace: cmp.Or(r.Job.Namespace, sheaf.DefaultNamespace),
		Submitter: cmp.Or(r.Submitter, sheaf.AnonymousSubmitter), Totals: r.charged}
	if r.Share != nil {
		u.Submitter, u.Home = "", r.Share.Home
	}
	switch {
	case t.addStoredUsage(u), u.Home != "":
	case counts.Submitters < MaxDailySubmitters:
		counts.Submitters++
	default:
		u.Submitter = sheaf.OtherSubmitters
		t.addStoredUsage(u)
	}
	must(t.mem.Insert(tableUsage, u))
}

// addStoredUsage adds the stored sum with the same key to u, and reports whether there is one.
func (t *Txn) addStoredUsage(u *DailyUsage) bool {
	key, _ := u.key()
	old := first[*DailyUsage](t, tableUsage, byID, key)
	if old != nil {
		u.Totals.Add(old.Totals)
	}
	return old != nil
}

// foldOldestDay moves the sums of the oldest day to EarlierDays.
func (t *Txn) foldOldestDay() {
	it, err := t.mem.LowerBound(tableUsage, byID, dayKey(EarlierDays+1))
	must(err)
	for _, old := range list[*DailyUsage](t, tableUsage, byID, dayKey(it.Next().(*DailyUsage).Day)) {
		u := &DailyUsage{Day: EarlierDays, Namespace: old.Namespace, Submitter: sheaf.OtherSubmitters, Totals: old.Totals}
		if old.Home != "" {
			u.Submitter, u.Home = "", old.Home
		}
		t.addStoredUsage(u)
		must(t.mem.Insert(tableUsage, u))
		must(t.mem.Delete(tableUsage, old))
	}
}

package periodic

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestMissed: the starts before the one that is made late count as missed, unless the job states catch_up.
func TestMissed(t *testing.T) {
	first := time.Date(1999, 11, 2, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		catchUp        string
		daysLate, want int
	}{{"", 0, 0}, {"", 3, 3}, {"", 150, maxCatchUp}, {sheaf.CatchUpLast, 3, 0}, {sheaf.CatchUpNone, 3, 0}, {sheaf.CatchUpAll, 3, 0}} {
		cl := newCluster(t, first.Add(-time.Hour))
		cl.put("j", sheaf.Periodic{Cron: "@daily", TimeZone: "UTC", CatchUp: c.catchUp})
		x, last := cl.snap().Standing(sheaf.DefaultNamespace, "j"), first.AddDate(0, 0, c.daysLate)
		command, err := Due(cl.snap(), x, last.Add(time.Hour), func(job *sheaf.Job, _ time.Time) (*sheaf.Job, error) { return job, nil })
		if err != nil {
			t.Fatal(err)
		}
		if got := Missed(x.Job(), command); len(got) != c.want || c.want > 0 && !got[c.want-1].Equal(last.AddDate(0, 0, -1)) {
			t.Errorf("catch_up %q, %d days late: got %v, want the %d days before %v", c.catchUp, c.daysLate, got, c.want, last)
		}
	}
}

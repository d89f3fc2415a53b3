package periodic

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/sheaf"
)

// TestScheduledTime: a task learns the time for which it runs. With reuse, it must name the variable: otherwise no partition
// would ever be the same as before.
func TestScheduledTime(t *testing.T) {
	scheduled := time.Date(2026, 12, 1, 2, 30, 0, 0, time.UTC)
	job := &sheaf.Job{Periodic: &sheaf.Periodic{Cron: "@daily"}, Task: sheaf.Task{Env: map[string]string{"A": "b"}}}
	run, err := JobForRun(job, scheduled, "global")
	if err != nil || run.Periodic != nil || run.Task.Env[sheaf.ScheduledAtVariable] != "2026-12-01T02:30:00Z" || run.Task.Env["A"] != "b" ||
		len(job.Task.Env) != 1 {
		t.Errorf("got job %+v, %v, and standing variables %v; want the time added to the run only", run, err, job.Task.Env)
	}
	job.Reuse = true
	if run, err := JobForRun(job, scheduled, "global"); err != nil || len(run.Task.Env) != 1 {
		t.Errorf("with reuse: got variables %v, %v; want no time", run.Task.Env, err)
	}
	job.Task.Config = map[string]any{"args": []any{"-c", "echo $SHEAF_SCHEDULED_AT"}}
	if run, err := JobForRun(job, scheduled, "global"); err != nil || len(run.Task.Env) != 2 {
		t.Errorf("with reuse and the variable in the arguments: got variables %v, %v; want the time", run.Task.Env, err)
	}
}

// TestPreviousStart: reports from one start to the next must neither miss nor repeat data, also when the clocks change.
func TestPreviousStart(t *testing.T) {
	for _, tt := range []struct{ cron, zone, start, want string }{
		{"*/15 * * * *", "", "2026-12-22T10:15:00Z", "2026-12-22T10:00:00Z"},
		{"*/15 * * * *", "", "2026-12-22T10:16:07Z", "2026-12-22T10:15:00Z"}, // by request
		{"30 2 * * *", "Europe/Berlin", "2026-12-22T01:30:00Z", "2026-12-21T01:30:00Z"},
		{"30 2 * * *", "Europe/Berlin", "2026-03-30T00:30:00Z", "2026-03-29T01:00:00Z"}, // at the end of the gap
		{"0 3 * * *", "", "2026-12-22T10:00:00Z", "2026-12-21T03:00:00Z"},               // by request, after today's start
		{"0 3 * * *", "", "2026-12-22T01:00:00Z", "2026-12-21T03:00:00Z"},               // and before it
		{"0 0 * * *", "Asia/Tokyo", "2026-12-22T16:00:00Z", "2026-12-21T15:00:00Z"},
		{"0 9 * * mon", "", "2026-12-21T17:00:00Z", "2026-12-14T09:00:00Z"},
		{"0 9 * * mon", "", "2026-12-22T17:00:00Z", "2026-12-21T09:00:00Z"},
		{"0 3,15 * * *", "", "2026-12-22T15:00:00Z", "2026-12-22T03:00:00Z"},
		{"0 3,15 * * *", "", "2026-12-22T17:00:00Z", "2026-12-22T15:00:00Z"},
		{"0 9 * * mon", "", "2026-12-21T09:00:00Z", "2026-12-14T09:00:00Z"},
		{"0 0 29 2 *", "", "2028-02-29T00:00:00Z", "2024-02-29T00:00:00Z"},
		{"* * 1 1 *", "", "2026-12-22T10:00:00Z", "2026-01-01T23:59:00Z"},
	} {
		scheduled, err := time.Parse(time.RFC3339, tt.start)
		if err != nil {
			t.Fatal(err)
		}
		s, err := cron.Parse(tt.cron, tt.zone)
		if err != nil {
			t.Fatal(err)
		}
		if got := sheaf.FormatScheduled(previousStart(s, scheduled)); got != tt.want {
			t.Errorf("%s, before %s: got %s, want %s", tt.cron, tt.start, got, tt.want)
		}
	}
}

// TestLocalDate: a start at 2:30 in Berlin is for its date there, also where that is another date in UTC.
func TestLocalDate(t *testing.T) {
	job := &sheaf.Job{Templated: true, Meta: map[string]string{"day": "${schedule.date} ${schedule.previous_date}"},
		Periodic: &sheaf.Periodic{Cron: "30 0 * * *", TimeZone: "Europe/Berlin"}}
	run, err := JobForRun(job, time.Date(2026, 12, 21, 23, 30, 0, 0, time.UTC), "global")
	if err != nil || run.Meta["day"] != "2026-12-22 2026-12-21" {
		t.Errorf("got dates %q, %v; want December 22 and 21", run.Meta["day"], err)
	}
}

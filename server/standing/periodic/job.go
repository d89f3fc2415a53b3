package periodic

import (
	"time"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/sheaf"
)

// JobForRun returns the job of a run that a standing job starts for a scheduled time. With reuse, the time reaches only a task
// that names it, so that unchanged partitions are not run again.
func JobForRun(job *sheaf.Job, t time.Time, region string) (*sheaf.Job, error) {
	filled, err := Fill(job, t, region)
	if err != nil {
		return nil, err
	}
	run := *filled
	run.Periodic, run.Trigger, run.OnRequest = nil, nil, false
	run.AddVariable(job, sheaf.ScheduledAtVariable, sheaf.FormatScheduled(t))
	return &run, nil
}

// Fill returns a job with the values of a start at a time, in a region.
func Fill(job *sheaf.Job, t time.Time, region string) (*sheaf.Job, error) {
	start := sheaf.StartTime{At: t.UTC().Truncate(time.Second), Region: region}
	if p := job.Periodic; p != nil && (job.Templated || len(job.Parameters) > 0) {
		s, err := cron.Parse(p.Cron, p.TimeZone)
		if err != nil {
			return nil, err
		}
		start.At, start.Previous = start.At.In(s.Zone()), previousStart(s, t).In(s.Zone())
	}
	return job.Fill(start)
}

// previousStart returns the scheduled time before a start at a time. A start by request that follows the only scheduled start of
// its date repeats that start, and has the same previous one: "the day before" must not become today.
func previousStart(s *cron.Schedule, scheduled time.Time) time.Time {
	sameDate := func(t time.Time) bool {
		return t.In(s.Zone()).Format(time.DateOnly) == scheduled.In(s.Zone()).Format(time.DateOnly)
	}
	last := startBefore(s, scheduled)
	if sameDate(last) && !sameDate(s.Next(last)) {
		if before := startBefore(s, last); !sameDate(before) {
			return before
		}
	}
	return last
}

// startBefore returns the last scheduled time before at.
func startBefore(s *cron.Schedule, scheduled time.Time) time.Time {
	// The steps back double, so that both a start each minute and one in a leap year are found soon.
	const maxLookback = 40 * 366 * 24 * time.Hour
	for lookback := time.Minute; lookback < maxLookback; lookback *= 2 {
		t := s.Next(scheduled.Add(-lookback))
		if t.IsZero() || !t.Before(scheduled) {
			continue
		}
		for next := s.Next(t); !next.IsZero() && next.Before(scheduled); next = s.Next(t) {
			t = next
		}
		return t
	}
	return scheduled // only a schedule that Parse rejects has none
}

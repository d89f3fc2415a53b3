package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// snapshotWithRuns has the runs r0, r1, … of the job up, all submitted on the 10th of a month. Each is STATUS, STATUS:DAY or STATUS:VALUE.
func snapshotWithRuns(logLevel uint32, runs string) *Snapshot {
	s, submitted := New(&MemoryChunks{}), time.Date(1999, 11, 10, 0, 0, 0, 0, time.UTC).UnixMilli()
	for i, run := range strings.Fields(runs) {
		status, day, isDated := strings.Cut(run, ":")
		job := &sheaf.Job{Name: "up", Namespace: "default", Outputs: []sheaf.Output{{Name: "o", Path: "/o"}}}
		if isDated {
			if len(day) == 2 {
				day = "1999-11-" + day
			}
			job.Parameters = []sheaf.JobParameter{{Name: "day", Value: &day}}
		}
		txn := s.Begin(uint64(i+1), submitted)
		txn.SetLevel(logLevel)
		txn.InsertRun(&Run{ID: sheaf.RunID(fmt.Sprint("r", i)), Job: job, JobJSON: []byte("{}"), Status: sheaf.RunStatus(status),
			SubmittedMs: submitted, Partitions: table.New(1), Result: Result{Sealed: true}})
		txn.Commit()
	}
	return s.Snapshot()
}

func readerOf(name, source string) sheaf.Job {
	return sheaf.Job{Name: name, Namespace: "default", Inputs: []sheaf.Input{{Name: "in", Source: sheaf.ResultURL(source, "o")}}}
}

// TestNewestResult: a backfill moved job:// back to an old day.
func TestNewestResult(t *testing.T) {
	for _, c := range []struct {
		name, runs string
		level      uint32
		want       sheaf.RunID
	}{
		{"backfill", "succeeded:09 succeeded:02", level.Defaults, "r0"},
		{"month", "succeeded:1999-11 succeeded:1999-10", level.Months, "r0"},
		{"day without dashes", "succeeded:19991109 succeeded:19991102", level.Months, "r0"},
		{"both forms of days", "succeeded:09 succeeded:19991102", level.Months, "r0"},
		{"month below the level", "succeeded:1999-11 succeeded:1999-10", level.Samples, "r1"},
		{"month in the future", "succeeded:1999-12 succeeded:1999-11", level.Months, "r1"},
		{"numbers that are no days", "succeeded:19991090 succeeded:19991080", level.Months, "r1"},
		{"numbers of another century", "succeeded:10001109 succeeded:10001102", level.Months, "r1"},
		{"next day", "succeeded:08 succeeded:09", level.Defaults, "r1"},
		{"same day again", "succeeded:09 succeeded:09", level.Defaults, "r1"},
		{"date in the future", "succeeded:29 succeeded:09", level.Defaults, "r1"},
		{"later day has failed", "failed:09 succeeded:02", level.Defaults, "r1"},
		{"no dates", "succeeded succeeded", level.Defaults, "r1"},
	} {
		_, got, err := snapshotWithRuns(c.level, c.runs).Pinned(readerOf("down", "up"))
		if err != nil || len(got) != 1 || got[0] != c.want {
			t.Errorf("%s: got %v, %v, want %s", c.name, got, err, c.want)
		}
	}
}

// TestCheckNewestRuns: a job must not read an old result unnoticed.
func TestCheckNewestRuns(t *testing.T) {
	for _, c := range []struct {
		name, runs, job, source string
		isRejected              bool
	}{
		{"newest has failed", "succeeded failed", "down", "up", true},
		{"another is under way", "succeeded failed running", "down", "up", true},
		{"later day has failed", "succeeded:08 failed:09", "down", "up", true},
		{"backfill has failed", "succeeded:09 failed:02", "down", "up", false},
		{"repaired", "failed succeeded", "down", "up", false},
		{"cancelled", "succeeded cancelled", "down", "up", false},
		{"own result", "succeeded failed", "up", "up", false},
		{"by ID", "succeeded failed", "down", "r0", false},
	} {
		err := snapshotWithRuns(level.Defaults, c.runs).CheckNewestRuns(new(readerOf(c.job, c.source)))
		if (err != nil) != c.isRejected || err != nil && !strings.Contains(phrase.WithHint(err), "job://r0/o") {
			t.Errorf("%s: got %v, want a rejection that names the older run: %t", c.name, err, c.isRejected)
		}
	}
}

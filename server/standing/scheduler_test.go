package standing

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestMissedSlices: the skipped starts of a job are missed slices only if its runs have dates.
func TestMissedSlices(t *testing.T) {
	due := time.Date(1999, 11, 2, 0, 0, 0, 0, time.UTC)
	day := []sheaf.JobParameter{{Name: "day", Default: new("${schedule.date}")}}
	for _, c := range []struct {
		name       string
		level      uint32
		parameters []sheaf.JobParameter
		want       string
	}{
		{"dated", level.Defaults, day, `[{"day":"1999-11-02"} {"day":"1999-11-03"}]`},
		{"no dates", level.Defaults, nil, "[]"},
	} {
		m := fsm.New(state.New(new(state.MemoryChunks)))
		job, err := json.Marshal(sheaf.Job{Name: "j", Namespace: "default", Count: 1, Retry: sheaf.Retry{Attempts: 1}, Templated: true,
			Task: sheaf.Task{Driver: "mock"}, Parameters: c.parameters, Periodic: &sheaf.Periodic{Cron: "@daily", TimeZone: "UTC"}})
		if err != nil {
			t.Fatal(err)
		}
		for i, body := range []fsm.Body{&fsm.RaiseLevel{Level: c.level},
			&fsm.WriteStanding{Namespace: "default", Name: "j", JobJson: job, NextMs: due.UnixMilli()}} {
			entry, err := fsm.Encode(fsm.NewCommand(body))
			if err != nil {
				t.Fatal(err)
			}
			if reply, err := m.Apply(uint64(i+1), entry); err != nil || reply.Err != nil {
				t.Fatal(err, reply.Err)
			}
		}
		s, snap := &Scheduler{poller: &Poller{Loop: control.NewLoop(control.Env{Snapshot: m.Store().Snapshot})}}, m.Store().Snapshot()
		start := &fsm.StartStanding{DueMs: due.UnixMilli(), LateMs: due.AddDate(0, 0, 2).UnixMilli()}
		var got []string
		for _, missed := range s.missedSlices(snap, snap.Standing("default", "j"), start) {
			got = append(got, string(missed.Slice.ValuesJson))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}

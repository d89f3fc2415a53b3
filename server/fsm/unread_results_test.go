package fsm_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// newFollowerScript returns a script at a level in which the standing job "down" follows the job "mid".
func newFollowerScript(t *testing.T, level int) *script {
	s := newScript(t)
	s.lines("bootstrap c1 here", fmt.Sprint("level ", level), "node n1 boot=a", "joined n1", "standing watch down mid")
	return s
}

// lines runs lines that must not be rejected.
func (s *script) lines(lines ...string) {
	s.t.Helper()
	for _, line := range lines {
		if got := s.line(line); strings.Contains(got, "refused") {
			s.t.Fatalf("%s: got %q, want it applied", line, got)
		}
	}
}

// complete submits a run with an output, and runs it to its end.
func (s *script) complete(run, settings string) {
	s.t.Helper()
	s.lines("job "+run+" count=1 outputs "+settings, "place "+run+" n1 0", "result "+run+" n1 0@1=ok")
	s.lines("merge "+run+" n1", "sealed "+run+" n1 1 x")
}

func (s *script) wantUnread(unread string, lastRecord string) {
	s.t.Helper()
	x, record := s.snap().Standing(sheaf.DefaultNamespace, "down"), ""
	if n := len(x.Skipped); n > 0 {
		record = x.Skipped[n-1].Reason
	}
	if got := fmt.Sprint(x.Unread); got != unread || record != lastRecord {
		s.t.Errorf("got %s and the record %q, want %s and %q", got, record, unread, lastRecord)
	}
}

// TestUnreadThroughAPipeline: days that differ only at the head of a pipeline all reach its end. Of two results for the same
// day, only the newer one does.
func TestUnreadThroughAPipeline(t *testing.T) {
	s := newFollowerScript(t, 4)
	for i, day := range []string{"1", "2", "1"} {
		s.complete(fmt.Sprint("u", i), "name=up env="+day)
		s.complete(fmt.Sprint("m", i), "name=mid reads=up/out")
	}
	s.wantUnread("[m1 m2]", "the result of run m0 was not read: run m2 superseded it")

	var image bytes.Buffer
	if _, err := s.m.Image().WriteTo(&image); err != nil {
		t.Fatal(err)
	}
	s.m = fsm.New(state.New(&state.MemoryChunks{}))
	if err := s.m.Restore(&image); err != nil {
		t.Fatal(err)
	}
	if got := s.snap().Followers("default", "mid"); len(got) != 1 || fmt.Sprint(got[0].Unread) != "[m1 m2]" {
		t.Errorf("after a restore: got the followers %v, want one that waits for m1 and m2", got)
	}
	s.lines("delete m1")
	s.wantUnread("[m2]", "the result of run m1 was not read: the run was deleted")
	s.lines("standing watch down other")
	s.wantUnread("[]", "the result of run m2 was not read: the job no longer starts on such results")
}

// TestUnreadIsBounded: a paused job does not keep the runs of another one without limit.
func TestUnreadIsBounded(t *testing.T) {
	s := newFollowerScript(t, 4)
	var want []string
	for i := range 101 {
		want = append(want, fmt.Sprint("m", i))
		s.complete(want[i], fmt.Sprint("name=mid env=", i))
	}
	s.wantUnread(fmt.Sprint(want[1:]), "the result of run m0 was not read: more than 100 results were waiting")
}

// TestUnreadNeedsItsLevel: servers of 0.2.0 apply the same entries, and must reach the same state.
func TestUnreadNeedsItsLevel(t *testing.T) {
	s := newFollowerScript(t, 3)
	s.complete("m0", "name=mid")
	s.complete("m1", "name=mid")
	s.lines("standing put tick 10", "standing pause tick", "standing resume tick 30")
	s.wantUnread("[]", "")
	if got := s.snap().Standing(sheaf.DefaultNamespace, "tick").Skipped; len(got) > 0 {
		t.Errorf("got records %v, want none", got)
	}
}

// TestOverdueStartsAreRecorded: pending catch-up starts do not vanish with their schedule.
func TestOverdueStartsAreRecorded(t *testing.T) {
	s := newFollowerScript(t, 4)
	s.lines("standing put tick 10", "standing watch tick")
	if got := s.snap().Standing(sheaf.DefaultNamespace, "tick").Skipped; len(got) != 1 || got[0].DueMs != 10 {
		t.Errorf("got records %v, want one of the start at 10", got)
	}
}

package feed

import (
	"bytes"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
)

func isolateState(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Chdir(t.TempDir())
}

func newCallLog(t *testing.T) *CallLog {
	t.Helper()
	req, err := requesttest.Parse(requesttest.Local, "--feed --worker --no-trace -- true")
	if err != nil {
		t.Fatal(err)
	}
	ui, _, _ := requesttest.NewUI()
	return NewCallLog(ui, req)
}

func TestCallLogRejectsRequestsOutOfOrder(t *testing.T) {
	isolateState(t)
	c := newCallLog(t)
	defer c.Close()
	open := func() error { _, err := c.open("key"); return err }
	start := func(states int) error {
		return c.start(new(software.Environment), &resumeRequest{States: make([]byte, states)}, new(event))
	}
	check := func(step string, err error, wantError bool) {
		t.Helper()
		if (err != nil) != wantError {
			t.Fatalf("%s: got %v, want an error: %t", step, err, wantError)
		}
	}
	check("names before open", c.addNames([]byte("a\x00")), true)
	check("resume before open", start(0), true)
	check("items without a journal", c.checkCalls(nil, 1), false)
	check("open", open(), false)
	check("second open", open(), true)
	check("names", c.addNames([]byte("a\x00")), false)
	check("more names", c.addNames([]byte("b\x00")), false)
	check("too few states", start(1), true)
	check("resume", start(2), false)
	check("second resume", start(2), true)
	check("names after resume", c.addNames([]byte("c\x00")), true)
	check("known calls", c.checkCalls([][]int32{{0, 1}}, 1), false)
	check("call after the last", c.checkCalls([][]int32{{0, 2}}, 1), true)
	check("negative call", c.checkCalls([][]int32{{-1}}, 1), true)
	check("item without calls", c.checkCalls([][]int32{{0}, {}}, 2), true)
	check("more items than lists", c.checkCalls([][]int32{{0}}, 2), true)
}

func TestKeyInUseGetsFurtherState(t *testing.T) {
	isolateState(t)
	for want := range 2 {
		c := newCallLog(t)
		t.Cleanup(c.Close)
		if got, err := c.open("key"); got != want || err != nil {
			t.Fatalf("got copy %d and %v, want copy %d", got, err, want)
		}
	}
}

func TestCallCountsOnlyIfJournalAndProgramHaveIt(t *testing.T) {
	isolateState(t)
	resume := func(want []byte, states ...callState) *CallLog {
		t.Helper()
		c, req, done := newCallLog(t), new(resumeRequest), new(event)
		for _, state := range states {
			req.States = append(req.States, byte(state))
		}
		if _, err := c.open("key"); err != nil {
			t.Fatal(err)
		}
		if err := c.addNames([]byte("kept\x00lost\x00unreceived\x00unrecorded\x00checked\x00")); err != nil {
			t.Fatal(err)
		}
		if err := c.start(new(software.Environment), req, done); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(done.Data, want) {
			t.Errorf("states %v: got %v to run, want %v", states, done.Data, want)
		}
		return c
	}
	c := resume([]byte{1, 1, 1, 1, 0}, noResult, noResult, noResult, noResult, hasValidResult)
	c.record(api.Ended{}, nil, []int32{0, 1}, "", func() bool { return true })
	c.record(api.Ended{}, nil, []int32{2}, "", func() bool { return false })
	c.Close()
	resume([]byte{0, 1, 1, 1, 0}, hasResult, noResult, hasResult, hasResult, hasResult).Close()
}

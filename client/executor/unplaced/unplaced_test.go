package unplaced

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/data/output/store"
)

func TestTracker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker, key := NewTracker(func() int64 { return 400 }), func(partition int) store.Key { return store.Key{Partition: partition} }
		check := func(when string, want bool) {
			t.Helper()
			if got := tracker.IsFull("r"); got != want || tracker.IsFull("other") {
				t.Errorf("%s: got full = %v, want %v, and no other run", when, got, want)
			}
		}
		if err := tracker.Admit(t.Context(), "r", key(0), 1000, false); err != nil {
			t.Errorf("the first output, however large: got %v, want it admitted", err)
		}
		check("above a quarter", true)
		if tracker.Admit(t.Context(), "r", key(1), 1, true) == nil {
			t.Error("got a further output admitted, want a timeout")
		}
		time.AfterFunc(time.Second, func() { tracker.Remove("r", key(0)) })
		if err := tracker.Admit(t.Context(), "r", key(1), 60, true); err != nil {
			t.Errorf("after the first has left: got %v, want the next admitted", err)
		}
		tracker.Add("r", key(1), 60)
		check("an output counts once", false)
		tracker.Add("r", key(2), 60)
		check("two outputs", true)
		time.Sleep(commandTimeout - time.Second)
		tracker.Refresh("r")
		time.Sleep(commandTimeout - time.Second)
		check("the command is busy with a large output", true)
		time.Sleep(2 * time.Second)
		check("the command is gone", false)
	})
}

package liveness_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/server/leader/liveness"
	"github.com/sheaf-run/agent/sheaf"
)

const period = liveness.Lease + liveness.Grace

func TestPeriodLeavesTimeToRunAgain(t *testing.T) {
	if period > 13*time.Second {
		t.Errorf("got a period of %v, want at most 13s: lost work must run again within 15s", period)
	}
}

// loss is a node that was declared lost, and the time since the start.
type loss struct {
	node  sheaf.NodeID
	after time.Duration
}

// watch runs w until the test ends and returns the losses.
func watch(t *testing.T, w *liveness.LeaseTimer, failures int) <-chan loss {
	start := time.Now()
	losses := make(chan loss, 16)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.Run(ctx, func(_ context.Context, n sheaf.NodeID) error {
			if failures--; failures >= 0 {
				return errors.New("no quorum")
			}
			losses <- loss{n, time.Since(start)}
			return nil
		})
	}()
	t.Cleanup(func() { cancel(); <-done })
	return losses
}

func TestNewLeaderGrantsAFullPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		losses := watch(t, liveness.NewLeaseTimer([]sheaf.NodeID{"a"}, liveness.Lease+liveness.Grace), 0)
		if l := <-losses; l != (loss{"a", period}) {
			t.Errorf("got loss %+v, want a after %v", l, period)
		}
	})
}

func TestRenewedNodesStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := liveness.NewLeaseTimer([]sheaf.NodeID{"a", "b"}, liveness.Lease+liveness.Grace)
		losses := watch(t, w, 0)
		for range 20 {
			time.Sleep(liveness.Lease / 3)
			w.Renew("a", time.Now())
		}
		synctest.Wait()
		if len(losses) != 1 || (<-losses).node != "b" {
			t.Fatal("got other losses, want only b while a is renewed")
		}
		last := 20 * (liveness.Lease / 3)
		if l := <-losses; l != (loss{"a", last + period}) {
			t.Errorf("got loss %+v, want a a period after its last lease", l)
		}
		// A node added to an empty table is watched again.
		w.Renew("c", time.Now())
		if l := <-losses; l.node != "c" {
			t.Errorf("got loss %+v, want c", l)
		}
	})
}

func TestLossIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		losses := watch(t, liveness.NewLeaseTimer([]sheaf.NodeID{"a"}, liveness.Lease+liveness.Grace), 3)
		if l := <-losses; l != (loss{"a", period + 3*time.Second}) {
			t.Errorf("got loss %+v, want a after three failures", l)
		}
	})
}

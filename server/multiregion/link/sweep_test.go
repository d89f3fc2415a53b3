package link

import (
	"context"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// memoryLog is a region's log.
type memoryLog struct {
	*fsm.Machine
	index uint64
}

func (l *memoryLog) Apply(_ context.Context, c *fsm.Command) (fsm.Reply, error) {
	b, err := fsm.Encode(c)
	if err != nil {
		return fsm.Reply{}, err
	}
	l.index++
	return l.Machine.Apply(l.index, b)
}

// TestAbandonedListing: a listing ends some time after its home has last requested it.
func TestAbandonedListing(t *testing.T) {
	store := state.New(&state.MemoryChunks{})
	l := New(Config{Store: store, Log: &memoryLog{Machine: fsm.New(store)}})
	for _, c := range []*fsm.Command{
		fsm.NewCommand(&fsm.RaiseLevel{Level: level.Newest}),
		fsm.NewCommand(&fsm.RegisterJob{
			Run: "listing",
			JobJson: []byte(
				`{"name":"j","type":"batch","namespace":"default","split":{"glob":"/*"},"retry":{"attempts":1}}`),
			Share: &fsm.Share{Home: "us", Cluster: "c", Created: 5, Lists: "r"},
		}),
	} {
		if err := l.apply(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	now := time.Now()
	l.touchListing("listing")
	for _, x := range []struct {
		after  time.Duration
		exists bool
	}{{listingTTL / 2, true}, {2 * listingTTL, false}, {3 * listingTTL, false}} {
		if err := l.deleteAbandoned(t.Context(), now.Add(x.after)); err != nil {
			t.Fatal(err)
		}
		if exists := store.Snapshot().Run("listing") != nil; exists != x.exists {
			t.Errorf("after %s: got listing %v, want %v", x.after, exists, x.exists)
		}
	}
}

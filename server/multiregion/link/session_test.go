package link

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/planner"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// slowLog is a log in which other commands can overtake one that drops attempts.
type slowLog struct {
	mu         sync.Mutex
	log        memoryLog
	beforeDrop func()
}

func (l *slowLog) Apply(ctx context.Context, c *fsm.Command) (fsm.Reply, error) {
	if c.GetChangeShare().GetDrop() != nil {
		l.beforeDrop()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log.Apply(ctx, c)
}

// homeStream keeps the last message to the home.
type homeStream struct {
	grpc.BidiStreamingClient[wire.FromClient, wire.FromServer]
	last *wire.FromClient
}

func (s *homeStream) Send(m *wire.FromClient) error {
	s.last = m
	return nil
}

// TestRetractionDuringPlacement: the home gets no partition back that a node of this region has received meanwhile.
func TestRetractionDuringPlacement(t *testing.T) {
	const partitions = 10
	store := state.New(&state.MemoryChunks{})
	log := &slowLog{log: memoryLog{Machine: fsm.New(store)}}
	plans := planner.New(log, store.Snapshot, func(sheaf.NodeID, *wire.Executions) {})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = plans.Run(t.Context()) })

	stream := &homeStream{}
	s := &session{Links: New(Config{Store: store, Log: log, Planner: plans}), stream: stream, ledger: share.NewLedger("us", "region.eu", 1)}
	spec := &wire.RunSpec{Run: "r", JobJson: []byte(`{"name":"j","type":"batch","namespace":"default","count":10,"retry":{"attempts":1}}`)}
	origin := &fsm.Share{Home: "us", Cluster: "c", Created: 5}
	for _, c := range []*fsm.Command{
		fsm.NewCommand(&fsm.RaiseLevel{Level: level.Newest}),
		fsm.NewCommand(&fsm.RegisterNode{NodeJson: []byte(`{"id":"n"}`), BootId: "b"}),
		fsm.NewCommand(&fsm.Release{Node: "n", Session: 1, Reconciled: true}),
		s.ledger.Open(spec, origin),
		fsm.NewCommand(&fsm.ChangeShare{Run: "r", Created: origin.Created,
			Assign: &wire.Executions{Run: "r", First: []uint32{0}, Count: []uint32{partitions}, Attempt: []uint32{1}}}),
	} {
		if err := s.apply(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}

	var placed planner.Result
	var planErr error
	planned := make(chan struct{})
	log.beforeDrop = func() {
		running.Go(func() {
			defer close(planned)
			placed, planErr = plans.Submit(t.Context(), planner.Plan{Run: "r",
				Placements: []scheduler.Placement{{Node: "n", Session: 1, Partitions: sheaf.Ranges{{First: 0, Last: partitions - 1}}}}})
		})
		select {
		case <-planned:
		case <-time.After(100 * time.Millisecond):
		}
	}
	request := &wire.FromServer{Body: &wire.FromServer_TakeBack{TakeBack: &wire.TakeBack{Id: 1, Run: "r", Most: 4}}}
	if err := s.handle(t.Context(), state.Home{}, request); err != nil {
		t.Fatal(err)
	}
	<-planned
	returned := stream.last.GetTakenBack().GetDropped().GetCount()
	if len(returned) != 1 || returned[0] != 4 || placed.Placed != partitions-4 || planErr != nil {
		t.Errorf("got %v returned, %d placed and the error %v; want [4] and %d", returned, placed.Placed, planErr, partitions-4)
	}
}

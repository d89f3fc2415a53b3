package placement

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// listingNode replies to each survey with the next of its listings. The last one stays.
type listingNode struct {
	wire.NodesClient
	listings []string
}

func (n *listingNode) Survey(context.Context, *wire.SurveyRequest, ...grpc.CallOption) (*wire.SurveyReply, error) {
	listing := n.listings[0]
	if len(n.listings) > 1 {
		n.listings = n.listings[1:]
	}
	switch listing {
	case "missing":
		return nil, status.Error(codes.NotFound, listing)
	case "down":
		return nil, status.Error(codes.Unavailable, listing)
	}
	return &wire.SurveyReply{Digest: [][]byte{[]byte(listing)}, Matched: []uint64{uint64(len(listing))}}, nil
}

func TestCompareUnshared(t *testing.T) {
	for _, c := range []struct {
		name, second string // the listings of the second node; the first has "xy"
		isShared     bool
		want         string
	}{
		{"other files", "xyz", false, "2 match on a, and 3 match on b"},
		{"no directory", "missing", false, "b has no such directory"},
		{"equal copies", "xy", false, ""},
		{"a file has just arrived", "x xy", false, ""},
		{"no reply", "down", false, ""},
		{"shared", "xyz", true, ""},
	} {
		nodes := map[sheaf.NodeID]*listingNode{"a": {listings: []string{"xy"}}, "b": {listings: strings.Fields(c.second)}}
		store := state.New(new(state.MemoryChunks))
		txn := store.Begin(1, 1)
		txn.SetLevel(level.Newest)
		for id := range nodes {
			txn.PutNode(&state.Node{Node: sheaf.Node{ID: id, Name: string(id), Status: sheaf.NodeReady, Eligible: true,
				Attributes: map[string]string{level.Attribute: strconv.Itoa(level.Newest)},
				Drivers:    []sheaf.NodeDriver{{Name: "mock", Healthy: true}},
				Sources:    []sheaf.NodeSource{{Scheme: "file", Root: "/data", Shared: c.isShared}}}})
		}
		txn.Commit()
		r := &state.Run{Job: &sheaf.Job{Split: &sheaf.Split{Glob: "/in/*"}, Task: sheaf.Task{Driver: "mock"},
			Inputs: []sheaf.Input{{Name: "in", Source: "file:///data", Mount: "/in"}}}}
		err := CompareUnshared(t.Context(), store.Snapshot(), r, func(id sheaf.NodeID) (wire.NodesClient, error) { return nodes[id], nil })
		if (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got the error %v, want %q", c.name, err, c.want)
		}
	}
}

package outputs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// recordNode has the records of the partitions below 10.
type recordNode struct{ wire.NodesClient }

type recordStream struct {
	grpc.ClientStream
	partitions []uint32
}

func (recordNode) ReadRecords(_ context.Context, req *wire.ReadRecordsRequest, _ ...grpc.CallOption) (wire.Nodes_ReadRecordsClient, error) {
	s := &recordStream{}
	for i, first := range req.First {
		for n := range req.Count[i] {
			s.partitions = append(s.partitions, first+n)
		}
	}
	return s, nil
}

func (s *recordStream) Recv() (*wire.ReadRecordsReply, error) {
	if len(s.partitions) == 0 || s.partitions[0] >= 10 {
		return nil, io.EOF
	}
	reply := &wire.ReadRecordsReply{Partition: s.partitions[0]}
	s.partitions = s.partitions[1:]
	return reply, nil
}

// TestOptionalRecords guards against results that could not be fetched because the log of a failed partition was gone.
func TestOptionalRecords(t *testing.T) {
	for want, items := range map[string][]RecordRef{
		"0 lost 2 ":  {{Node: "up"}, {Node: "gone", Partition: 1, Optional: true}, {Node: "up", Partition: 2}},
		"lost 1 ":    {{Node: "up", Partition: 10, Optional: true}, {Node: "up", Partition: 1}},
		"0 1 ":       {{Node: "up", Optional: true}, {Node: "up", Partition: 1}},
		"0 error":    {{Node: "up"}, {Node: "gone", Partition: 1}},
		"lost error": {{Node: "gone", Optional: true}, {Node: "up", Partition: 10}},
	} {
		got := ""
		r := RecordReader{
			Node: func(id sheaf.NodeID) (wire.NodesClient, error) {
				if id == "gone" {
					return nil, errors.New("it is down")
				}
				return recordNode{}, nil
			},
			Each: func(_ RecordRef, reply *wire.ReadRecordsReply) error {
				got += fmt.Sprint(reply.Partition, " ")
				return nil
			},
			Lost:   func(RecordRef) error { got += "lost "; return nil },
			Failed: func(_ sheaf.NodeID, err error) error { return err },
		}
		var err error
		for _, i := range items {
			err = errors.Join(err, r.Add(t.Context(), i))
		}
		if errors.Join(err, r.Flush(t.Context())) != nil {
			got += "error"
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// namedNode has the records below its limit, and puts its name into them.
type namedNode struct {
	wire.NodesClient
	grpc.ClientStream
	name       string
	limit      uint32
	partitions []uint32
}

func (n namedNode) ReadRecords(
	_ context.Context, req *wire.ReadRecordsRequest, _ ...grpc.CallOption,
) (wire.Nodes_ReadRecordsClient, error) {
	for partition := range (&wire.Executions{First: req.First, Count: req.Count, Attempt: req.Attempt}).All() {
		n.partitions = append(n.partitions, uint32(partition))
	}
	return &n, nil
}

func (n *namedNode) Recv() (*wire.ReadRecordsReply, error) {
	if len(n.partitions) == 0 || n.partitions[0] >= n.limit {
		return nil, io.EOF
	}
	reply := &wire.ReadRecordsReply{Partition: n.partitions[0], Message: n.name}
	n.partitions = n.partitions[1:]
	return reply, nil
}

// TestRecordsComeFromTheOtherCopy: each record arrives once and in order, unless both of its holders fail.
func TestRecordsComeFromTheOtherCopy(t *testing.T) {
	limits := map[sheaf.NodeID]uint32{"a": 3, "b": 3, "short": 1}
	for _, c := range []struct {
		node, other sheaf.NodeID
		optional    bool
		want        string
	}{
		{"a", "b", false, "0a 1a 2a "},
		{"down", "b", false, "0b 1b 2b "},
		{"short", "b", false, "0short 1b 2b "},
		{"short", "b", true, "0short 1b 2b "},
		{"down", "short", false, "0short error"},
		{"down", "short", true, "0short lost lost "},
	} {
		got := ""
		r := RecordReader{
			Node: func(id sheaf.NodeID) (wire.NodesClient, error) {
				if id == "down" {
					return nil, errors.New("it is down")
				}
				return namedNode{name: string(id), limit: limits[id]}, nil
			},
			Each: func(_ RecordRef, reply *wire.ReadRecordsReply) error {
				got += fmt.Sprintf("%d%s ", reply.Partition, reply.Message)
				return nil
			},
			Lost:   func(RecordRef) error { got += "lost "; return nil },
			Failed: func(_ sheaf.NodeID, err error) error { return err },
		}
		var err error
		for p := range 3 {
			ref := RecordRef{Node: c.node, Copy: c.other, Partition: p, Attempt: 1, Optional: c.optional}
			err = errors.Join(err, r.Add(t.Context(), ref))
		}
		if errors.Join(err, r.Flush(t.Context())) != nil {
			got += "error"
		}
		if got != c.want {
			t.Errorf("%s and %s: got %q, want %q", c.node, c.other, got, c.want)
		}
	}
}

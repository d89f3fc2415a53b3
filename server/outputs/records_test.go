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

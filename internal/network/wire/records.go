package wire

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// MaxManifest is the maximum size in bytes of an output manifest that a node keeps. The manifest of an attempt with
// the maximum number of files has a fifth of it.
const MaxManifest = 1 << 30

// Records requests records from a node. It combines a manifest that comes in several messages: recv returns one reply
// for each record, and more for its logs. If a manifest has more than most bytes, recv returns an error of class
// TooLarge.
func Records(ctx context.Context, node NodesClient, req *ReadRecordsRequest,
	limit int) (recv func() (*ReadRecordsReply, error), err error) {
	req.Pieces = true
	stream, err := node.ReadRecords(ctx, req)
	if err != nil {
		return nil, err
	}
	return func() (*ReadRecordsReply, error) {
		first, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		for last := first; ; {
			if len(first.ManifestJson) > limit {
				return nil, sheaf.TooLarge.Errorf("the output manifest of partition %d is too long", first.Partition).
					WithLimit(sheaf.Size(limit).String())
			}
			if !last.ManifestMore {
				first.More, first.Stdout, first.Stderr = last.More, last.Stdout, last.Stderr
				return first, nil
			}
			if last, err = stream.Recv(); err != nil {
				return nil, fmt.Errorf("read the rest of the output manifest of partition %d: %w", first.Partition, err)
			}
			first.ManifestJson = append(first.ManifestJson, last.ManifestJson...)
		}
	}, nil
}

// MaxRelayed limits the holders that a [MergeReport] names.
const MaxRelayed = 16

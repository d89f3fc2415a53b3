package results

import (
	"bytes"
	"context"
	"io"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// OpenAttempt opens what an attempt on this node has written to the output at a job:// URL. It need not be committed yet.
func (r *Reader) OpenAttempt(rawURL string, partition int, attempt uint32, digest []byte) source.Source {
	run, name, _ := sheaf.CutResult(rawURL)
	x := &result{reader: r, run: sheaf.RunID(run), output: name}
	x.fixed = &location{node: r.Node, run: x.run, partition: partition, attempt: attempt, digest: digest}
	return x.partitionSource(partition, "")
}

// partitionSource opens the output of a partition. If only is set, the source may lack other paths.
func (x *result) partitionSource(partition int, only string) *merged.Source {
	lines := func(ctx context.Context) ([]byte, error) {
		return withRetry(ctx, func(refresh bool) ([]byte, error) { return x.partitionLines(ctx, partition, only, refresh) })
	}
	return merged.New(merged.Config{Output: x.output, Open: x.open, OpenStored: x.openStored, Corrupt: x.corrupt, Lines: lines})
}

// partitionLines returns the manifest that a merge of this partition alone would make.
func (x *result) partitionLines(ctx context.Context, partition int, only string, refresh bool) ([]byte, error) {
	loc, err := x.locate(ctx, partition, refresh)
	if empty := output.Digest(nil); err != nil || bytes.Equal(loc.digest, empty[:]) {
		return nil, err
	}
	if loc.share != "" {
		r, err := x.readFromHome(ctx, loc, &wire.HomeInput{LinesOf: new(uint32(partition))})
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return io.ReadAll(io.LimitReader(r, 2*wire.MaxManifest))
	}
	attempt := sheaf.Part{Partition: partition, Attempt: loc.attempt, Node: loc.node}
	m := x.reader.scattered.Load()
	if m == nil || !bytes.Equal(m.digest, loc.digest) {
		encoded, err := x.readManifest(ctx, loc)
		if err != nil {
			return nil, err
		}
		m = &decodedManifest{digest: loc.digest}
		if m.Manifest, err = output.DecodeCommitted(encoded, loc.digest, attempt); err != nil {
			return nil, err
		}
	}
	if only != "" {
		x.reader.scattered.Store(m)
	}
	return m.Lines(x.output, only, attempt), nil
}

type decodedManifest struct {
	output.Manifest
	digest []byte
}

// readManifest reads the manifest of an output, here or on the node that has it.
func (x *result) readManifest(ctx context.Context, loc location) ([]byte, error) {
	if loc.node == x.reader.Node {
		return x.reader.Files.Manifest(loc.run, store.Key{Partition: loc.partition, Attempt: loc.attempt}, loc.digest)
	}
	peer, done, err := x.reader.Peer(loc.node)
	if err != nil {
		return nil, unreachableError{err}
	}
	defer done()
	ctx, cancel := context.WithCancel(datatoken.NewContext(ctx, loc.token))
	defer cancel()
	recv, err := wire.Records(ctx, peer, &wire.ReadRecordsRequest{Run: string(loc.run), First: []uint32{uint32(loc.partition)},
		Count: []uint32{1}, Attempt: []uint32{loc.attempt}}, wire.MaxManifest)
	if err != nil {
		return nil, nodeError(loc.node, err)
	}
	rec, err := recv()
	if err != nil {
		return nil, nodeError(loc.node, err)
	}
	return rec.GetManifestJson(), nil
}

package results

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pageOutputs is how many outputs one request to the servers lists: files of one shard lie in partitions
	// near each other.
	pageOutputs = 1024
	// maxPages bounds the cached lists of one result.
	maxPages = 16
	// pageLife is how long a cached list is used: its tokens last three times as long, and outputs move.
	pageLife = datatoken.Lifetime / 3
)

// place is the location of a partition's output: a node, and the run and partition that made it.
type place struct {
	node      sheaf.NodeID
	run       sheaf.RunID
	partition int
	attempt   uint32
	token     []byte
}

// page is one list of outputs from the servers.
type page struct {
	first, last int // partitions
	at          time.Time
	outs        *wire.Outputs
}

// pages are the lists that were read last.
type pages struct {
	mu   sync.Mutex
	list []page // the newest last
}

// locate returns the location of a partition's output. With again it asks the servers even if the location is
// cached.
func (x *result) locate(ctx context.Context, partition int, again bool) (place, error) {
	x.pages.mu.Lock()
	defer x.pages.mu.Unlock()
	x.pages.list = slices.DeleteFunc(x.pages.list, func(p page) bool {
		return time.Since(p.at) > pageLife || again && p.first <= partition && partition <= p.last
	})
	for _, p := range x.pages.list {
		if p.first <= partition && partition <= p.last {
			return x.in(p, partition)
		}
	}
	outs, err := x.ask(ctx, &wire.ReadOutputsRequest{From: uint32(partition), Most: pageOutputs})
	if err != nil {
		return place{}, err
	}
	n := len(outs.Partition)
	if len(outs.Attempt) != n || len(outs.Node) != n || len(outs.MadeBy) != len(outs.MadeAs) ||
		len(outs.MadeBy) != 0 && len(outs.MadeBy) != n || len(outs.Tokens) != len(outs.Runs) {
		return place{}, fmt.Errorf("the servers' list of outputs of run %s has columns of different lengths", x.run)
	}
	if n == 0 {
		return place{}, x.gone(partition)
	}
	p := page{partition, int(outs.Partition[n-1]), time.Now(), outs}
	if len(x.pages.list) == maxPages {
		x.pages.list = x.pages.list[1:]
	}
	x.pages.list = append(x.pages.list, p)
	return x.in(p, partition)
}

func (x *result) gone(partition int) error {
	return sheaf.Unavailable.Errorf("run %s no longer has the output of partition %d", x.run, partition).
		WithHintf("`agent job retry -lost %s` makes it again", x.run)
}

// in returns the location of a partition from a list that may contain it.
func (x *result) in(p page, partition int) (place, error) {
	outs := p.outs
	i, found := slices.BinarySearch(outs.Partition, uint32(partition))
	if !found || int(outs.Node[i]) >= len(outs.Nodes) {
		return place{}, x.gone(partition)
	}
	at := place{sheaf.NodeID(outs.Nodes[outs.Node[i]]), x.run, partition, outs.Attempt[i], outs.GetToken()}
	if len(outs.MadeBy) > 0 && outs.MadeBy[i] > 0 {
		by := int(outs.MadeBy[i]) - 1
		if by >= len(outs.Runs) {
			return place{}, x.gone(partition)
		}
		at.run, at.partition, at.token = sheaf.RunID(outs.Runs[by]), int(outs.MadeAs[i]), outs.Tokens[by]
	}
	return at, nil
}

// open reads a part of a merged file from an offset on.
func (x *result) open(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	return p.Open(offset, length, func(offset, length int64) (io.ReadCloser, error) { return x.openFile(ctx, f, p, offset, length) })
}

// openFile reads a partition's file from an offset on, here or on the node that has it.
func (x *result) openFile(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	r, err := patiently(ctx, func(again bool) (io.ReadCloser, error) {
		at, err := x.locate(ctx, p.Partition, again)
		if err != nil {
			return nil, err
		}
		return x.read(ctx, at, f, p, offset, length)
	})
	if r, ok := r.(*far); ok {
		r.resume = func(done int64) (io.ReadCloser, error) {
			if length > 0 && done == length {
				return nil, io.EOF
			}
			return x.openFile(ctx, f, p, offset+done, max(0, length-done))
		}
	}
	return r, err
}

func (x *result) read(ctx context.Context, at place, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	if at.attempt != p.Attempt {
		return nil, sheaf.Unavailable.Errorf("partition %d of run %s was made again, and its result has changed", p.Partition, x.run).
			WithHint("submit the job again: it reads the newest result")
	}
	name := cmp.Or(p.Path, f.Path)
	if at.node == x.reader.Node {
		st, err := x.reader.Stores(at.run)
		if err != nil {
			return nil, err
		}
		return st.OpenFile(store.Key{Partition: at.partition, Attempt: at.attempt}, f.Output, name, offset, length)
	}
	peer, done, err := x.reader.Peer(at.node)
	if err != nil {
		return nil, away{err}
	}
	ctx, cancel := context.WithCancel(datatoken.With(ctx, at.token))
	r := &far{node: at.node, end: func() { cancel(); done() }}
	stream, err := peer.ReadFile(ctx, &wire.ReadFileRequest{Run: string(at.run), Partition: uint32(at.partition), Attempt: at.attempt,
		Output: f.Output, Path: []byte(name), Offset: uint64(offset), Length: uint64(length)})
	if err != nil {
		r.end()
		return nil, nodeFailed(at.node, err)
	}
	r.recv = stream.Recv
	// The first piece shows whether the file is there.
	if r.err = r.more(); r.err != nil && !errors.Is(r.err, io.EOF) {
		r.end()
		return nil, r.err
	}
	return r, nil
}

// far reads a file from another node. If that node goes away, it continues with resume.
type far struct {
	node   sheaf.NodeID
	recv   func() (*wire.FilePiece, error)
	end    func()
	rest   []byte
	err    error
	done   int64 // bytes that were read
	resume func(done int64) (io.ReadCloser, error)
	next   io.ReadCloser // what resume returned
}

func (r *far) more() error {
	p, err := r.recv()
	if err != nil && !errors.Is(err, io.EOF) {
		if status.Code(err) == codes.Canceled {
			return err
		}
		return nodeFailed(r.node, err)
	}
	r.rest = p.GetData()
	return err
}

func (r *far) Read(b []byte) (int, error) {
	for r.next == nil && len(r.rest) == 0 {
		if isAway(r.err) {
			if r.next, r.err = r.resume(r.done); r.err == nil {
				break
			}
		}
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.more()
	}
	if r.next != nil {
		return r.next.Read(b)
	}
	n := copy(b, r.rest)
	r.rest, r.done = r.rest[n:], r.done+int64(n)
	return n, nil
}

func (r *far) Close() error {
	r.end()
	if r.next != nil {
		return r.next.Close()
	}
	return nil
}

package results

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"crypto/sha256"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pageOutputs is how many outputs one request to the servers lists: files of one shard are in partitions
	// near each other.
	pageOutputs = 1024
	// maxPages bounds the cached lists of one result.
	maxPages = 16
	// pageTTL is how long a cached list is used: its tokens last three times as long, and outputs move.
	pageTTL = datatoken.Lifetime / 3
)

// location is where a partition's output is stored: a node, and the run and partition that produced it.
type location struct {
	node      sheaf.NodeID
	run       sheaf.RunID
	partition int
	attempt   uint32
	digest    []byte // of its manifest
	token     []byte
	share     string // if set, the output is at the home of this share, and node is the keeper
}

// page is one list of outputs from the servers.
type page struct {
	first, last int // partitions
	fetchedAt   time.Time
	outs        *wire.Outputs
}

func (p page) contains(partition int) bool { return p.first <= partition && partition <= p.last }

// hasEvenColumns reports whether a list of outputs is well formed. The columns about reuse are optional.
func hasEvenColumns(outs *wire.Outputs) bool {
	n := len(outs.Partition)
	if len(outs.Attempt) != n || len(outs.Node) != n || len(outs.Tokens) != len(outs.Runs) {
		return false
	}
	reused := len(outs.MadeBy)
	return len(outs.MadeAs) == reused && (reused == 0 || reused == n)
}

// pageCache has the most recently read lists.
type pageCache struct {
	mu   sync.Mutex
	list []page // the newest last
}

// clear forgets all locations, one of which is about to change.
func (c *pageCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = nil
}

// locate returns the location of a partition's output. With refresh it queries the servers even if the location is cached.
func (x *result) locate(ctx context.Context, partition int, refresh bool) (location, error) {
	if x.fixed != nil {
		return *x.fixed, nil
	}
	x.pages.mu.Lock()
	defer x.pages.mu.Unlock()
	x.pages.list = slices.DeleteFunc(x.pages.list, func(p page) bool {
		return time.Since(p.fetchedAt) > pageTTL || (refresh && p.contains(partition))
	})
	for _, p := range x.pages.list {
		if p.contains(partition) {
			return x.locateInPage(p, partition)
		}
	}
	req := &wire.ReadOutputsRequest{From: uint32(partition), Most: pageOutputs}
	if x.end > 0 {
		req.Most = min(req.Most, uint32(x.end-partition))
	}
	outs, err := x.queryOutputs(ctx, req)
	if err != nil {
		return location{}, err
	}
	n := len(outs.Partition)
	if !hasEvenColumns(outs) {
		return location{}, fmt.Errorf("the servers' list of outputs of run %s has columns of different lengths", x.run)
	}
	p := page{0, math.MaxInt, time.Now(), outs}
	switch {
	case outs.Share != "":
	case n == 0:
		return location{}, x.lostError(partition)
	default:
		p.first, p.last = partition, int(outs.Partition[n-1])
	}
	if len(x.pages.list) == maxPages {
		x.pages.list = x.pages.list[1:]
	}
	x.pages.list = append(x.pages.list, p)
	return x.locateInPage(p, partition)
}

func (x *result) lostError(partition int) error {
	if _, _, ok := sheaf.CutUpload(string(x.run)); ok {
		return sheaf.Unavailable.Errorf("no node has pack %d", partition)
	}
	return sheaf.Unavailable.Errorf("run %s no longer has the output of partition %d", x.run, partition) // its summary has the remedy
}

// locateInPage returns the location of a partition from a list that may contain it.
func (x *result) locateInPage(p page, partition int) (location, error) {
	outs := p.outs
	if outs.Share != "" {
		return keeperOf(outs), nil
	}
	i, found := slices.BinarySearch(outs.Partition, uint32(partition))
	if !found || int(outs.Node[i]) >= len(outs.Nodes) || outs.Nodes[outs.Node[i]] == "" {
		return location{}, x.lostError(partition)
	}
	loc := location{node: sheaf.NodeID(outs.Nodes[outs.Node[i]]), run: x.run, partition: partition, attempt: outs.Attempt[i],
		token: outs.GetToken()}
	if len(outs.Digest) == sha256.Size*len(outs.Partition) {
		loc.digest = outs.Digest[sha256.Size*i:][:sha256.Size]
	}
	if len(outs.MadeBy) > 0 && outs.MadeBy[i] > 0 {
		producer := int(outs.MadeBy[i]) - 1
		if producer >= len(outs.Runs) {
			return location{}, x.lostError(partition)
		}
		loc.run = sheaf.RunID(outs.Runs[producer])
		loc.partition = int(outs.MadeAs[i])
		loc.token = outs.Tokens[producer]
	}
	return loc, nil
}

// open reads a part of a merged file from an offset on. Its reader verifies a whole part, and the holder any other range.
func (x *result) open(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	if offset == 0 && length == 0 {
		return x.openPart(ctx, fileRange{file: f, part: p, whole: &wire.WholePart{Sha256: p.SHA256}})
	}
	return x.openPart(ctx, fileRange{file: f, part: p, offset: offset, length: length, verifies: true})
}

// openStored opens a part without reading it, or returns nil; see [stored.Files.OpenWhole].
func (x *result) openStored(ctx context.Context, f *sheaf.File, p sheaf.Part) *intact.File {
	if !p.IsWhole() {
		return nil
	}
	loc, err := x.locate(ctx, p.Partition, false)
	if err != nil || loc.share != "" || loc.node != x.reader.Node || loc.attempt != p.Attempt {
		return nil
	}
	whole := x.reader.Files.OpenWhole(loc.request(fileRange{file: f, part: p}), p)
	if whole != nil {
		report := whole.OnCorrupt
		whole.OnCorrupt = func() error {
			defer x.pages.clear()
			return report()
		}
	}
	return whole
}

// openBlock is like open for a reader that verifies all blocks together.
func (x *result) openBlock(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	return x.openPart(ctx, fileRange{file: f, part: p, offset: offset, length: length})
}

// openPart is openFile for a range that is counted from the start of the part.
func (x *result) openPart(ctx context.Context, want fileRange) (io.ReadCloser, error) {
	return want.part.Open(want.offset, want.length, func(offset, length int64) (io.ReadCloser, error) {
		want.offset, want.length = offset, length
		return x.openFile(ctx, want)
	})
}

// corrupt returns the error for a part that differs from its digest, once its holder has looked.
func (x *result) corrupt(ctx context.Context, f *sheaf.File, p sheaf.Part) error {
	x.verify(ctx, f, p)
	return stored.Damaged(
		sheaf.Unavailable.Errorf("%q is corrupt: the output of partition %d differs from the committed one", f.Path, p.Partition))
}

// verify has the holder of a partition's file read all of it, so that it reports one that is missing or corrupt.
func (x *result) verify(ctx context.Context, f *sheaf.File, p sheaf.Part) {
	loc, err := x.locate(ctx, p.Partition, false)
	if err != nil {
		return
	}
	if r, err := x.read(ctx, loc, fileRange{file: f, part: p, verifies: true}); err == nil {
		_, _ = io.Copy(io.Discard, r) // fails if the file is corrupt
		_ = r.Close()
	}
	x.pages.clear()
}

// fileRange is a range of a partition's file. Length 0 reaches to its end.
type fileRange struct {
	file           *sheaf.File
	part           sheaf.Part
	offset, length int64
	whole          *wire.WholePart // if set, other nodes may read the same
	verifies       bool            // its reader does not
}

// openFile reads a range, here or on the node that has it.
func (x *result) openFile(ctx context.Context, want fileRange) (io.ReadCloser, error) {
	timeout := unreachableTimeout
	if want.file == packFile {
		timeout = uploadTimeout
	}
	r, err := retryFor(ctx, timeout, func(refresh bool) (io.ReadCloser, error) {
		loc, err := x.locate(ctx, want.part.Partition, refresh)
		if err != nil {
			return nil, err
		}
		return x.read(ctx, loc, want)
	})
	if r, ok := r.(*remoteFile); ok {
		r.onDamage = x.pages.clear
		r.resume = func(done int64) (io.ReadCloser, error) {
			if want.length > 0 && done == want.length {
				return nil, io.EOF
			}
			rest := want
			rest.offset, rest.length = want.offset+done, max(0, want.length-done)
			return x.openFile(ctx, rest)
		}
	}
	return r, err
}

func (x *result) read(ctx context.Context, loc location, want fileRange) (io.ReadCloser, error) {
	p, name := want.part, cmp.Or(want.part.Path, want.file.Path)
	if loc.share != "" {
		return asReader(x.readFromHome(ctx, loc, &wire.HomeInput{Whole: want.whole,
			File: &wire.ReadFileRequest{Partition: uint32(p.Partition), Attempt: p.Attempt, Path: []byte(name),
				Offset: uint64(want.offset), Length: uint64(want.length), Verify: want.verifies}}))
	}
	if loc.attempt != p.Attempt {
		return nil, sheaf.Unavailable.Errorf("partition %d of run %s was made again, and its result has changed", p.Partition, x.run).
			WithHint("submit the job again: it reads the newest result")
	}
	req := loc.request(want)
	if loc.node == x.reader.Node && want.verifies {
		return asReader(x.reader.Files.Open(req))
	}
	if loc.node == x.reader.Node {
		return asReader(x.reader.Files.OpenUnverified(req))
	}
	return asReader(x.openStream(ctx, loc, func(ctx context.Context, peer wire.NodesClient) (pieceStream, error) {
		return peer.ReadFile(ctx, req)
	}))
}

func (loc location) request(want fileRange) *wire.ReadFileRequest {
	return &wire.ReadFileRequest{Run: string(loc.run), Partition: uint32(loc.partition), Attempt: loc.attempt, Output: want.file.Output,
		Path: []byte(cmp.Or(want.part.Path, want.file.Path)), Offset: uint64(want.offset), Length: uint64(want.length),
		Verify: want.verifies}
}

type pieceStream = grpc.ServerStreamingClient[wire.FilePiece]

// asReader keeps a nil pointer from becoming a reader.
func asReader[R io.ReadCloser](r R, err error) (io.ReadCloser, error) {
	if err != nil {
		return nil, err
	}
	return r, nil
}

// openStream makes a call to the node of a location.
func (x *result) openStream(
	ctx context.Context, loc location, call func(context.Context, wire.NodesClient) (pieceStream, error),
) (*remoteFile, error) {
	peer, done, err := x.reader.Peer(loc.node)
	if err != nil {
		return nil, unreachableError{err}
	}
	ctx, cancel := context.WithCancel(datatoken.NewContext(ctx, loc.token))
	r := &remoteFile{node: loc.node, release: func() {
		cancel()
		done()
	}}
	stream, err := call(ctx, peer)
	if err != nil {
		r.release()
		return nil, nodeError(loc.node, err)
	}
	r.recv = stream.Recv
	// The first piece shows whether the file is there.
	r.err = r.fill()
	if r.err != nil && !errors.Is(r.err, io.EOF) {
		r.release()
		return nil, r.err
	}
	return r, nil
}

// remoteFile reads a file from another node. If that node becomes unreachable, it continues with resume.
type remoteFile struct {
	node     sheaf.NodeID
	recv     func() (*wire.FilePiece, error)
	release  func()
	rest     []byte
	err      error
	offset   int64 // bytes that were read
	resume   func(done int64) (io.ReadCloser, error)
	next     io.ReadCloser // what resume returned
	onDamage func()        // may be nil
}

func (r *remoteFile) fill() error {
	p, err := r.recv()
	if err != nil && !errors.Is(err, io.EOF) {
		if status.Code(err) == codes.Canceled {
			return err
		}
		if stored.IsDamageStatus(err) && r.onDamage != nil {
			r.onDamage()
		}
		return nodeError(r.node, err)
	}
	r.rest = p.GetData()
	return err
}

func (r *remoteFile) Read(b []byte) (int, error) {
	for r.next == nil && len(r.rest) == 0 {
		if isUnreachable(r.err) && r.resume != nil {
			r.next, r.err = r.resume(r.offset)
			if r.err == nil {
				break
			}
		}
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.fill()
	}
	if r.next != nil {
		return r.next.Read(b)
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	r.offset += int64(n)
	return n, nil
}

func (r *remoteFile) Close() error {
	r.release()
	if r.next != nil {
		return r.next.Close()
	}
	return nil
}

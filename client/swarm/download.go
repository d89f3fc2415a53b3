package swarm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// download is one node's copy of a file.
type download struct {
	file    *File
	to      io.WriterAt
	content *os.File // the same file, for reading
	all     blockSet
	leave   context.CancelCauseFunc // ends the stream and all transfers
	stream  wire.Nodes_SwarmClient
	sendMu  sync.Mutex
	arrived chan struct{} // notified after has grows

	mu        sync.Mutex
	has       blockSet // these are never written again, so what was verified stays right
	wants     blockSet // neither there nor under way
	isStopped bool
	transfers sync.WaitGroup
}

func newDownload(f *File, to io.WriterAt, content *os.File, leave context.CancelCauseFunc) *download {
	all := f.blocksAt(0, f.size())
	return &download{file: f, to: to, content: content, all: all, wants: all, leave: leave, arrived: make(chan struct{}, 1)}
}

func (d *download) hasAll(blocks blockSet) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return blocks.without(d.has).isEmpty()
}

func (d *download) isComplete() bool { return d.hasAll(d.all) }

// run joins the swarm, and verifies the blocks in order as they arrive. ctx ends with leave.
func (d *download) run(ctx context.Context) error {
	if err := d.join(ctx); err != nil {
		return err
	}
	go func() { d.leave(d.receiveOrders(ctx)) }()
	err := d.file.Verify(io.NewSectionReader(awaitingReader{ctx, d}, 0, d.file.size()))
	if err != nil {
		d.leave(err)
	}
	d.mu.Lock()
	d.isStopped = true
	d.mu.Unlock()
	d.transfers.Wait()
	return err
}

// join opens the stream, and copies the blocks that this node stores itself.
func (d *download) join(ctx context.Context) (err error) {
	if d.stream, err = d.file.Connect(ctx); err != nil {
		return err
	}
	first, sent := d.file.Parts[0], time.Now()
	d.send(&wire.SwarmRequest{Body: &wire.SwarmRequest_File{
		File: &wire.SwarmFile{Run: string(first.Run), Key: d.file.Key[:], Blocks: uint32(d.all.len())},
	}})
	if _, err := d.stream.Recv(); err != nil {
		return err
	}
	join := &wire.SwarmJoin{}
	if !first.IsLocal {
		join.RoundTripUs = time.Since(sent).Microseconds()
	}
	local := d.file.localBlocks()
	for b := range local.all() {
		if err := d.copyBlocks(ctx, "", b, 1); err != nil {
			return err
		}
		join.Stored = append(join.Stored, uint32(b))
	}
	d.mu.Lock()
	d.has, d.wants = local, d.all.without(local)
	d.mu.Unlock()
	d.send(&wire.SwarmRequest{Body: &wire.SwarmRequest_Join{Join: join}})
	return nil
}

func (d *download) send(req *wire.SwarmRequest) {
	d.sendMu.Lock()
	defer d.sendMu.Unlock()
	_ = d.stream.Send(req) // Recv reports the error
}

// receiveOrders starts transfers until the stream ends.
func (d *download) receiveOrders(ctx context.Context) error {
	for {
		order, err := d.stream.Recv()
		if err != nil {
			return sheaf.Unavailable.Errorf("the holder has ended the swarm: %v", err) // io.EOF must not pass for the end of the file
		}
		if !d.start(ctx, order) {
			return fmt.Errorf("the holder has ordered %d blocks from %d on, which are not missing", order.Count, order.First)
		}
	}
}

// start reports whether an order is valid, and carries it out in the background.
func (d *download) start(ctx context.Context, order *wire.SwarmOrder) bool {
	if order.Count == 0 || uint64(order.First)+uint64(order.Count) > maxBlocks {
		return false
	}
	blocks := blockRange(int(order.First), int(order.Count))
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isStopped || !blocks.without(d.wants).isEmpty() {
		return false
	}
	d.wants = d.wants.without(blocks)
	d.transfers.Go(func() { d.transfer(ctx, order, blocks) })
	return true
}

func (d *download) transfer(ctx context.Context, order *wire.SwarmOrder, blocks blockSet) {
	if order.Peer != "" { // there is no alternative to a slow holder
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(order.TimeoutMs)*time.Millisecond)
		defer cancel()
	}
	err := d.copyBlocks(ctx, sheaf.NodeID(order.Peer), int(order.First), int(order.Count))
	if err != nil && order.Peer == "" {
		d.leave(err)
		return
	}
	d.mu.Lock()
	if err == nil {
		d.has = d.has.union(blocks)
	} else {
		d.wants = d.wants.union(blocks)
	}
	d.mu.Unlock()
	wait.Notify(d.arrived)
	d.send(&wire.SwarmRequest{Body: &wire.SwarmRequest_Done{Done: &wire.SwarmDone{First: order.First, Failed: err != nil}}})
}

func (d *download) copyBlocks(ctx context.Context, peer sheaf.NodeID, first, count int) error {
	for p := range d.file.pieces(first, count) {
		if err := ctx.Err(); err != nil {
			return err
		}
		body, err := d.file.Open(ctx, peer, p.part, p.offset, p.length)
		if err != nil {
			return err
		}
		_, err = io.CopyN(io.NewOffsetWriter(d.to, d.file.Parts[p.part].Start+p.offset), body, p.length)
		_ = body.Close() // only read
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitingReader reads a download, and waits for blocks that have not arrived.
type awaitingReader struct {
	ctx context.Context
	d   *download
}

func (r awaitingReader) ReadAt(b []byte, offset int64) (int, error) {
	for len(b) > 0 && !r.d.hasAll(r.d.file.blocksAt(offset, int64(len(b)))) {
		select {
		case <-r.d.arrived:
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		}
	}
	return r.d.content.ReadAt(b, offset)
}

package swarm

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// linger is how long a node offers the files of an input after it has last fetched or sent any, unless the cache evicts them.
	linger = 30 * time.Second
	// maxOffers limits the files that a node offers. Each takes a descriptor, and a quarter of the streams of a connection is enough.
	maxOffers = 256
)

// Activity records when the files of an input were last transferred. Nodes fetch them in any order, so a node offers all of them until
// none is in demand. Its zero value is ready to use.
type Activity struct {
	mu     sync.Mutex
	active int
	ended  time.Time
}

func (a *Activity) begin() (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.active++
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.active--
		a.ended = time.Now()
	}
}

func (a *Activity) idleTime() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.active > 0 {
		return 0
	}
	return time.Since(a.ended)
}

// Peer fetches files, and offers their blocks to other nodes. Its zero value is ready to use.
type Peer struct {
	mu     sync.Mutex
	offers []*download // oldest first
}

// Fetch writes and verifies a file, and continues to offer it for a while. Nothing writes to the file after Fetch has returned.
func (p *Peer) Fetch(ctx context.Context, f *File, to *os.File) (err error) {
	defer f.Activity.begin()()
	content, err := os.Open(to.Name()) // a file that is open for writing cannot be executed
	if err != nil {
		return err
	}
	membership, leave := context.WithCancelCause(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, func() { leave(ctx.Err()) })()
	d := newDownload(f, to, content, leave)
	if err = p.add(d); err == nil {
		err = d.run(membership)
	}
	if err != nil {
		p.remove(d)
		return err
	}
	go func() {
		defer p.remove(d)
		for idle := time.Duration(0); idle < linger; idle = f.Activity.idleTime() {
			if wait.Sleep(membership, linger-idle) != nil {
				return
			}
		}
	}()
	return nil
}

// add offers a file, if necessary in place of the oldest complete one.
func (p *Peer) add(d *download) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.offers) == maxOffers {
		i := slices.IndexFunc(p.offers, (*download).isComplete)
		if i < 0 {
			return errors.New("the node is fetching too many files from its peers")
		}
		p.offers[i].leave(nil)
		p.offers = slices.Delete(p.offers, i, i+1)
	}
	p.offers = append(p.offers, d)
	return nil
}

func (p *Peer) remove(d *download) {
	d.leave(nil)
	_ = d.content.Close() // only read; a peer that is reading gets an error
	p.mu.Lock()
	defer p.mu.Unlock()
	p.offers = slices.DeleteFunc(p.offers, func(other *download) bool { return other == d })
}

// WithdrawDeleted ends the offers of files that were deleted, so that their space is free when it returns.
func (p *Peer) WithdrawDeleted() {
	p.mu.Lock()
	offers := slices.Clone(p.offers)
	p.mu.Unlock()
	for _, d := range offers {
		if d.isComplete() && !filelock.IsLinked(d.content) {
			p.remove(d)
		}
	}
}

// Serve passes a range of an offered file to send. A caller that may not read the part's run does not learn whether the file is here.
func (p *Peer) Serve(req *wire.ReadSharedRequest, mayRead func(sheaf.RunID) bool, send func(io.Reader) error) error {
	d := p.find(req)
	if d == nil || !mayRead(d.file.Parts[req.Part].Run) {
		return sheaf.NotFound.New("this node has no such block for the caller")
	}
	defer d.file.Activity.begin()()
	return send(io.NewSectionReader(d.content, d.file.Parts[req.Part].Start+req.Offset, req.Length))
}

// find returns the newest download that has the requested range, or nil.
func (p *Peer) find(req *wire.ReadSharedRequest) *download {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range slices.Backward(p.offers) {
		if !bytes.Equal(d.file.Key[:], req.Key) || int(req.Part) >= len(d.file.Parts) {
			continue
		}
		part := d.file.Parts[req.Part]
		isWithinPart := req.Offset >= 0 && req.Length > 0 && req.Length <= part.Size-req.Offset
		if isWithinPart && d.hasAll(d.file.blocksAt(part.Start+req.Offset, req.Length)) {
			return d
		}
	}
	return nil
}

package cache

import (
	"context"
	"os"
	"sync"
	"syscall"
)

// Progress counts the downloads that were made with a context of [WithProgress]. Files that the cache has do not count.
type Progress struct {
	mu     sync.Mutex
	ended  Downloads
	active map[*limitWriter]struct{}
}

// Downloads are the totals of a [Progress].
type Downloads struct {
	Files, Done int
	Bytes       int64 // received
}

type progressKey struct{}

// WithProgress returns a context whose downloads count in p. A nil p counts none.
func WithProgress(ctx context.Context, p *Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

// Downloads returns the totals so far.
func (p *Progress) Downloads() Downloads {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.ended
	for w := range p.active {
		d.Files++
		d.Bytes += w.received()
	}
	return d
}

// track counts the download to w in the progress of ctx, if it has one. The caller must call end with the outcome.
func track(ctx context.Context, w *limitWriter) (end func(error)) {
	p, _ := ctx.Value(progressKey{}).(*Progress)
	if p == nil {
		return func(error) {}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active == nil {
		p.active = map[*limitWriter]struct{}{}
	}
	p.active[w] = struct{}{}
	return func(err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.active, w)
		if err == nil {
			p.ended = Downloads{Files: p.ended.Files + 1, Done: p.ended.Done + 1, Bytes: p.ended.Bytes + w.n.Load()}
		}
	}
}

// received returns the bytes written so far. Of a file that is written in any order, those are its blocks.
func (c *limitWriter) received() int64 {
	if f := c.filling.Load(); f != nil {
		return min(allocatedBytes(f), c.limit)
	}
	return c.n.Load()
}

func allocatedBytes(f *os.File) int64 {
	info, err := f.Stat()
	if err != nil {
		return 0
	}
	const blockBytes = 512 // see stat(2)
	return info.Sys().(*syscall.Stat_t).Blocks * blockBytes
}

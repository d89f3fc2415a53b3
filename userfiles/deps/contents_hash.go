package deps

import (
	"context"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
)

// Inspector returns a writer that gets the content of a file while it is hashed.
type Inspector func(path string) io.Writer

// readDigest returns the digest of a file, or 0 unless it has some attributes throughout. With settles, it first waits until a further
// write would change those.
func readDigest(path string, want attributes, settles bool, inspect Inspector) uint64 {
	if wait := untilSettled(want.changed); settles && wait > 0 {
		time.Sleep(wait) // nothing signals a tick of the file system's clock
	}
	isSame := false
	digest, err := hashParts(path, func(h *hasher, f *os.File) error {
		var w io.Writer = h
		if inspect != nil {
			w = io.MultiWriter(h, inspect(path))
		}
		_, err := io.CopyBuffer(w, io.LimitReader(f, want.size), h.buf[:])
		info, statErr := f.Stat()
		isSame = statErr == nil && newAttributes(info) == want
		return err
	})
	if err != nil || !isSame {
		return 0
	}
	return digest
}

// untilSettled returns how long a change time stays recent. That of a server whose clock is ahead cannot be awaited.
func untilSettled(changed int64) time.Duration {
	tick := netfs.TickOf(changed)
	if wait := tick - time.Duration(netfs.Now()-changed); wait <= 2*tick {
		return wait
	}
	return 0
}

// backgroundHasher reads new files in the order in which they were seen. The mutex of the Contents guards it.
type backgroundHasher struct {
	queue    []string
	idle     chan struct{} // nil unless it runs; closed when it has ended
	finished atomic.Int64
	isClosed bool
}

func (b *backgroundHasher) add(c *Contents, path string) {
	if b.isClosed {
		return
	}
	if b.queue = append(b.queue, path); b.idle == nil {
		b.idle = make(chan struct{})
		go c.runHasher()
	}
}

func (c *Contents) runHasher() {
	b := &c.hasher
	for {
		c.mu.Lock()
		if len(b.queue) == 0 {
			close(b.idle)
			b.idle = nil
			c.mu.Unlock()
			return
		}
		path := b.queue[0]
		b.queue = b.queue[1:]
		c.mu.Unlock()
		c.complete(path, true)
		b.finished.Add(1)
	}
}

// Complete reads a file that has been observed, unless that has happened. Its last writer has exited.
func (c *Contents) Complete(path string) {
	if c != nil {
		c.complete(contentKey(path), false)
	}
}

func (c *Contents) complete(path string, settles bool) {
	c.mu.Lock()
	e := c.files[path]
	isNeeded := e != nil && e.digest == 0
	c.mu.Unlock()
	if !isNeeded {
		return
	}
	info, err := netfs.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	now := newAttributes(info)
	c.mu.Lock()
	isNeeded = e.actual == now.version() // otherwise nobody knows what the tasks have seen
	c.mu.Unlock()
	if !isNeeded {
		return
	}
	digest := readDigest(path, now, settles, nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	if digest != 0 && c.files[path] == e {
		e.digest = digest
		c.store(path, e, true)
	}
}

// progressInterval is how often Await reports its progress.
const progressInterval = time.Second

// Await returns when all observed files have been read, or ctx is done. It returns how many are left. progress gets how many were read.
func (c *Contents) Await(ctx context.Context, progress func(count int)) (left int) {
	for {
		c.mu.Lock()
		idle, left := c.hasher.idle, len(c.hasher.queue)+1
		c.mu.Unlock()
		if idle == nil {
			return 0
		}
		select {
		case <-idle:
		case <-ctx.Done():
			return left
		case <-time.After(progressInterval):
			progress(int(c.hasher.finished.Load()))
		}
	}
}

// ObserveAll observes all known paths, several at a time. progress gets how many are done.
func (c *Contents) ObserveAll(ctx context.Context, inspect Inspector, progress func(count int)) error {
	c.mu.Lock()
	paths := slices.Sorted(maps.Keys(c.files)) // neighbours are faster to read
	c.mu.Unlock()
	var next atomic.Int64
	var readers sync.WaitGroup
	for reader := range runtime.GOMAXPROCS(0) {
		readers.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(paths) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if info, err := netfs.Stat(paths[i]); err == nil {
					c.observe(paths[i], info, false, inspect)
				}
				if reader == 0 {
					progress(i)
				}
			}
		})
	}
	readers.Wait()
	return ctx.Err()
}

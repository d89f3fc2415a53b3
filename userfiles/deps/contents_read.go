package deps

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
)

// Inspector returns a writer that gets the content of a file while it is hashed.
type Inspector func(path string) io.Writer

var errChanged = errors.New("the file has changed since it was listed")

// queue has a file read in the background. The command waits for those that are due, and reads large ones only beside its tasks. c.mu
// is held.
func (c *Contents) queue(path string, info fs.FileInfo, e *content) {
	if e.digest != 0 || e.isQueued || c.ByTime || c.log.path == "" {
		return
	}
	e.isQueued = true
	switch _, isWeak := fileversion.Key(path, info); {
	case isWeak || c.IsPortable || info.Size() <= MaxHashedBytes:
		c.due.Add(path)
	case netfs.HasFile(path, info): // it would take the tasks' bandwidth
	case e.isWritten || c.extraBytes+info.Size() > maxExtraBytes:
		c.large.Add(path)
	case c.hasTasks:
		c.extraBytes += info.Size()
		c.due.Add(path)
	default:
		c.extraBytes, c.extra = c.extraBytes+info.Size(), append(c.extra, path)
	}
}

// maxExtraBytes is how much of its large inputs a run with tasks reads even if those are short. It covers common libraries, which each
// new environment links again.
const maxExtraBytes = 128 << 20

// Digest returns that of a file for which Observe has reported a size and a [Version], and reads it unless that has happened. A file that
// was only peeked at is read each time. It fails if the recorded content is another, as for a file that Observe could not read.
func (c *Contents) Digest(path string, size int64, version uint64) (uint64, error) {
	c.mu.Lock()
	ctx, isKnown := c.context(), c.files[contentKey(path)] != nil
	c.mu.Unlock()
	if !isKnown {
		return fileversion.Digest(path, size)
	}
	var err error
	if e := c.find(path); e.digest == 0 && e.recorded.version() == version {
		err = c.complete(ctx, contentKey(path))
	}
	if e := c.find(path); e.digest != 0 && e.recorded.version() == version {
		return e.digest, nil
	}
	return 0, cmp.Or(err, errChanged)
}

// complete reads a known path, unless that has happened.
func (c *Contents) complete(ctx context.Context, path string) error {
	if c.HasDigest(path) {
		return nil
	}
	_, err, _ := c.reads.Do(path, func() (any, error) {
		c.mu.Lock()
		e := c.files[path]
		r := fileversion.Record{Key: e.actual, Digest: e.digest}
		c.mu.Unlock()
		info, err := netfs.Stat(path)
		if err == nil && info.Mode().IsRegular() {
			r, err = fileversion.Complete(ctx, fileversion.File{Path: path, Info: info}, r, c.Meter)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.Digest != 0 && e.digest == 0 && c.files[path] == e {
			e.digest = r.Digest
			c.store(path, e, true)
		}
		return nil, err
	})
	return err
}

// readLater is the function of both readers. A file that cannot be read keeps counting by its key.
func (c *Contents) readLater(ctx context.Context, path string) { _ = c.complete(ctx, path) }

// ReadLarge has large files read from now on, until Await.
func (c *Contents) ReadLarge() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range c.extra {
		c.due.Add(path)
	}
	c.extra, c.hasTasks = nil, true
	c.large.Start()
}

const (
	// progressInterval is how often Await reports its progress.
	progressInterval = time.Second
	// Large files get this share of the tasks' time after them, because only the last trace may have named one.
	largeShare, maxLargeTime = 10, time.Second
)

// Await returns when the files that are due have been read, or ctx is done. It returns how many are left. progress gets how many were read.
func (c *Contents) Await(ctx context.Context, progress func(count int)) (left int) {
	var grace time.Duration
	if elapsed := time.Duration(netfs.Now() - c.started); elapsed > fileversion.ReadDelay {
		grace = min(elapsed/largeShare, maxLargeTime)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		largeCtx, cancel := context.WithTimeout(ctx, grace)
		defer cancel()
		c.large.Stop(largeCtx)
		c.readRelinked(ctx)
		c.due.Stop(ctx)
	}()
	for {
		select {
		case <-ended:
			_, left = c.due.Counts()
			return left
		case <-time.After(progressInterval):
			finished, _ := c.due.Counts()
			progress(finished)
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
					c.Observe(paths[i], info, View{inspect: inspect})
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

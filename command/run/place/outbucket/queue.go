package outbucket

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// maxTasks and maxBytes bound what waits for its upload, so that a slow link fills neither the memory nor the disk.
	maxTasks = 1024
	maxBytes = 1 << 30
	// diskShare is the inverse of the part of a small disk's free space that may wait.
	diskShare = 8
	// diskPoll is how often a task that waits for the disk checks it. It stops waiting when nothing was uploaded for idleTimeout.
	diskPoll    = 10 * time.Millisecond
	idleTimeout = time.Second
)

// Queue uploads the files of tasks in the background, because a round trip for each would limit the rate of a run. It continues after
// Ctrl-C. Its methods may be called concurrently.
type Queue struct {
	bucket   *Bucket
	limiter  *bucket.Limiter
	ctx      context.Context
	giveUp   context.CancelCauseFunc
	dir      string
	maxBytes int64
	reserve  atomic.Int64 // the free bytes of dir below which tasks wait

	mu      sync.Mutex
	shorter *sync.Cond
	tasks   int
	bytes   int64
}

// NewQueue returns an empty queue for files that wait in a directory.
func (b *Bucket) NewQueue(dir string) *Queue {
	q := &Queue{bucket: b, limiter: bucket.NewLimiter(), dir: dir, maxBytes: maxBytes}
	if free, known := userfile.FreeSpace(dir); known {
		q.maxBytes = max(min(maxBytes, free/diskShare), 1)
		q.reserve.Store(free / 2)
	}
	q.ctx, q.giveUp = context.WithCancelCause(context.WithoutCancel(b.ctx))
	q.shorter = sync.NewCond(&q.mu)
	return q
}

// Add uploads the files of a task, and calls done with the names of those that have arrived. After a success it removes them. It does
// not block.
func (q *Queue) Add(s outdir.Sealed, done func(uploaded []string, err error)) {
	var size int64
	for _, f := range s.Files {
		size += localSize(f)
	}
	q.count(1, size)
	go func() {
		defer q.count(-1, -size)
		uploaded, err := q.upload(s)
		if err != nil && sheaf.ClassOf(err) == sheaf.Unavailable &&
			!bucket.ConcernsOneObject(err) { // the others would each wait as long for the service
			q.giveUp(err)
		}
		done(uploaded, err)
		if err == nil {
			s.Remove()
		}
	}()
}

func (q *Queue) count(tasks int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tasks, q.bytes = q.tasks+tasks, q.bytes+bytes
	q.shorter.Broadcast()
}

func (q *Queue) upload(s outdir.Sealed) (uploaded []string, err error) {
	uploaded = make([]string, len(s.Files))
	group := q.limiter.NewGroup(q.ctx)
	for i, f := range s.Files {
		group.Go(localSize(f), func() error {
			etag, err := q.put(context.WithoutCancel(q.ctx), s, f)
			if err == nil {
				q.bucket.note(f.Name, etag, f.Size)
				uploaded[i] = f.Name
			}
			return err
		})
	}
	err = group.Wait()
	return slices.DeleteFunc(uploaded, func(name string) bool { return name == "" }), err
}

func (q *Queue) put(ctx context.Context, s outdir.Sealed, f outdir.File) (etag string, err error) {
	if f.Complete != nil {
		return q.bucket.put(ctx, s, f, nil)
	}
	return q.bucket.put(ctx, s, f, func() (io.ReadCloser, error) { return os.Open(filepath.Join(s.Root, filepath.FromSlash(f.Name))) })
}

func localSize(f outdir.File) int64 {
	if f.Complete != nil {
		return 0
	}
	return f.Size
}

// MaxBytes returns how many bytes may wait.
func (q *Queue) MaxBytes() int64 { return q.maxBytes }

// AwaitDisk returns when a task may start to write to the directory: while half of its space is taken, uploads must free some first.
func (q *Queue) AwaitDisk(ctx context.Context) error {
	for lastBusy := time.Now(); ; {
		free, known := userfile.FreeSpace(q.dir)
		switch {
		case !known || free >= q.reserve.Load():
			return nil
		case q.Len() > 0:
			lastBusy = time.Now()
		case time.Since(lastBusy) > idleTimeout: // other files have taken it
			q.reserve.Store(free / 2)
			return nil
		}
		if err := wait.Sleep(ctx, diskPoll); err != nil {
			return err
		}
	}
}

// IsFull reports whether no further task should be added.
func (q *Queue) IsFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tasks >= maxTasks || q.bytes >= q.maxBytes
}

// Len returns the number of tasks whose files are not uploaded yet.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tasks
}

// AwaitSpace returns when the queue is at most half full.
func (q *Queue) AwaitSpace() { q.await(maxTasks/2, q.maxBytes/2) }

// Wait returns when the queue is empty.
func (q *Queue) Wait() { q.await(0, 0) }

func (q *Queue) await(tasks int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.tasks > tasks || q.bytes > bytes {
		q.shorter.Wait()
	}
}

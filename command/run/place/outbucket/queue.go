package outbucket

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxTasks and maxBytes bound what waits for its upload, so that a slow link fills neither the memory nor the disk.
	maxTasks = 1024
	maxBytes = 1 << 30
)

// Queue uploads the files of tasks in the background, because a round trip for each would limit the rate of a run. It continues after
// Ctrl-C. Its methods may be called concurrently.
type Queue struct {
	bucket  *Bucket
	limiter *bucket.Limiter
	ctx     context.Context
	giveUp  context.CancelCauseFunc

	mu      sync.Mutex
	shorter *sync.Cond
	tasks   int
	bytes   int64
}

// NewQueue returns an empty queue.
func (b *Bucket) NewQueue() *Queue {
	q := &Queue{bucket: b, limiter: bucket.NewLimiter()}
	q.ctx, q.giveUp = context.WithCancelCause(context.WithoutCancel(b.ctx))
	q.shorter = sync.NewCond(&q.mu)
	return q
}

// Add uploads the files of a task, and calls done with the names of those that have arrived. After a success it removes them. It does
// not block.
func (q *Queue) Add(s outdir.Sealed, done func(uploaded []string, err error)) {
	var size int64
	for _, f := range s.Files {
		size += f.Size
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
		open := func() (io.ReadCloser, error) { return os.Open(filepath.Join(s.Root, filepath.FromSlash(f.Name))) }
		group.Go(f.Size, func() error {
			etag, err := q.bucket.prefix.Put(context.WithoutCancel(q.ctx), bucket.Object{Name: f.Name, Size: f.Size, Open: open})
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

// IsFull reports whether no further task should be added.
func (q *Queue) IsFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tasks >= maxTasks || q.bytes >= maxBytes
}

// Len returns the number of tasks whose files are not uploaded yet.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tasks
}

// AwaitSpace returns when the queue is at most half full.
func (q *Queue) AwaitSpace() { q.await(maxTasks/2, maxBytes/2) }

// Wait returns when the queue is empty.
func (q *Queue) Wait() { q.await(0, 0) }

func (q *Queue) await(tasks int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.tasks > tasks || q.bytes > bytes {
		q.shorter.Wait()
	}
}

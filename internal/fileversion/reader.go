package fileversion

import (
	"context"
	"sync"
	"time"
)

// ReadDelay is how long a [Reader] leaves the machine to the tasks before it begins, and how often it then looks for new files.
const ReadDelay = time.Second

// Reader has files read in the background, in the order in which they were added. Its methods may be called concurrently.
type Reader struct {
	// Read calls [Complete] for a path, and stores the result.
	Read func(ctx context.Context, path string)
	// Concurrency is how many files are read at a time. The default is 1.
	Concurrency int

	mu              sync.Mutex
	queue           []string
	added, finished int
	running         *reading // nil unless it was started
}

// reading is the time between a Start and a Stop.
type reading struct {
	cancel       context.CancelFunc
	hurry, ended chan struct{}
}

// Add queues a path.
func (r *Reader) Add(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, path)
	r.added++
}

// Counts returns how many files have been read, and how many have not.
func (r *Reader) Counts() (finished, left int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.finished, r.added - r.finished
}

// Start begins to read after ReadDelay, unless that has happened.
func (r *Reader) Start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.running = &reading{cancel: cancel, hurry: make(chan struct{}), ended: make(chan struct{})}
	go r.run(ctx, r.running)
}

// Stop ends the reading when all files have been read, or when ctx is done. The others stay queued.
func (r *Reader) Stop(ctx context.Context) {
	r.mu.Lock()
	running := r.running
	r.running = nil
	r.mu.Unlock()
	if running == nil {
		return
	}
	defer running.cancel()
	if ctx.Err() != nil {
		return
	}
	close(running.hurry)
	select {
	case <-running.ended:
	case <-ctx.Done(): // a read may hang on a silent server
	}
}

// Abort is like Stop, but waits for nothing.
func (r *Reader) Abort() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	r.Stop(ctx)
}

func (r *Reader) run(ctx context.Context, own *reading) {
	defer close(own.ended)
	for isLast := false; !isLast; {
		select {
		case <-time.After(ReadDelay):
		case <-own.hurry:
			isLast = true
		case <-ctx.Done():
			return
		}
		var readers sync.WaitGroup
		for range max(1, r.Concurrency) {
			readers.Go(func() {
				for r.readNext(ctx) {
				}
			})
		}
		readers.Wait()
	}
}

// readNext reports whether it has read a file.
func (r *Reader) readNext(ctx context.Context) bool {
	r.mu.Lock()
	if len(r.queue) == 0 || ctx.Err() != nil {
		r.mu.Unlock()
		return false
	}
	path := r.queue[0]
	r.queue = r.queue[1:]
	r.mu.Unlock()

	r.Read(ctx, path)

	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() != nil { // last, so that a file which takes longer than any run does not keep the others unread
		r.queue = append(r.queue, path)
		return false
	}
	r.finished++
	return true
}

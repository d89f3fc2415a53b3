package uptodate

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// digestGrace is how long an interrupted command still reads files for their digests.
const digestGrace = 3 * time.Second

// readLarge has the large files read while the tasks run. It searches the items for them, which traces name only when a task has ended.
func (r *Recorder) readLarge(states []State) {
	if r.run.opts.ByTime || !slices.Contains(states, Pending) {
		return
	}
	r.contents.ReadLarge()
	ctx, cancel := context.WithCancel(r.run.opts.Context)
	r.stopSearch, states = cancel, slices.Clone(states)
	go func() {
		_ = wait.Sleep(ctx, fileversion.ReadDelay/2)
		for item := 0; item < len(states) && ctx.Err() == nil; item++ {
			if states[item] != Pending || slices.ContainsFunc(r.run.plan.Paths(item), isOnNetwork) {
				continue
			}
			for _, f := range r.run.plan.viewItem(item, deps.View{Peek: true}).Files {
				if f.IsLarge() && ctx.Err() == nil {
					r.observeStrong(f.Path)
				}
			}
		}
	}()
}

func isOnNetwork(path string) bool { return netfs.Has(filepath.Dir(path)) }

// observeStrong observes a file, unless its key is weak. The tracer reads such a one.
func (r *Recorder) observeStrong(path string) {
	if info, err := os.Stat(path); err == nil {
		if _, isWeak := fileversion.Key(path, info); !isWeak {
			r.contents.Observe(path, info, deps.View{})
		}
	}
}

// awaitContents waits for the digests that the next run needs.
func (r *Recorder) awaitContents() {
	if r.stopSearch != nil {
		r.stopSearch()
	}
	opts := r.run.opts
	ctx, cancel := context.WithCancel(context.WithoutCancel(opts.Context))
	defer cancel()
	defer context.AfterFunc(opts.Context, func() { time.AfterFunc(digestGrace, cancel) })()
	if r.unread = r.contents.Await(ctx, opts.OnRead); r.unread == 0 && !r.keepsMissing && !r.contents.IsPortable {
		_ = r.contents.Compact() // the next run tries again
	}
}

// Unread returns how many files lack their digests after Close, because it was interrupted.
func (r *Recorder) Unread() int { return r.unread }

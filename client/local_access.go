package client

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

var errNotRunning = sheaf.Unavailable.New("the client is not running")

// OpenOutput opens the file of an attempt's output that a part comes from, while Run is running.
func (c *Client) OpenOutput(run sheaf.RunID, f sheaf.File, p sheaf.Part) (*os.File, error) {
	st, err := c.storedRun(run)
	if err != nil {
		return nil, err
	}
	file, _, err := st.OpenWithSize(store.Key{Partition: p.Partition, Attempt: p.Attempt}, f.Output, cmp.Or(p.Path, f.Path))
	return file, err
}

// NoteLink is [stored.Links.Note], while Run is running.
func (c *Client) NoteLink(run sheaf.RunID, f sheaf.File, p sheaf.Part) error {
	w := c.running.Load()
	if w == nil {
		return errNotRunning
	}
	return w.links.Note(run, f, p)
}

// RecordLinks is [stored.Links.Record], while Run is running.
func (c *Client) RecordLinks(arePlaced bool, since time.Time) {
	if w := c.running.Load(); w != nil {
		w.links.Record(arePlaced, since)
	}
}

// CheckLinks is [stored.Links.Check], while Run is running.
func (c *Client) CheckLinks(ctx context.Context, mayReuse func(sheaf.RunID, int, uint32) bool,
	lose func(*wire.Lacking) error) (edited []string, err error) {
	w := c.running.Load()
	if w == nil {
		return nil, errNotRunning
	}
	return w.links.Check(ctx, stored.Servers{MayReuse: mayReuse, RecordMissing: lose})
}

// RestoreCheckpoint copies a checkpoint on this client into an empty directory, while Run is running.
func (c *Client) RestoreCheckpoint(ctx context.Context, run sheaf.RunID, partition int, attempt uint32, digest [32]byte, dir string) error {
	st, err := c.storedRun(run)
	if err != nil {
		return err
	}
	saved := transfer.Checkpoint{Run: run, Key: store.Key{Partition: partition, Attempt: attempt}, Digest: digest, Store: st}
	return saved.Restore(ctx, dir)
}

// GotCheckpoints reports whether a transient client may have pushed a checkpoint to this client, while Run is running.
func (c *Client) GotCheckpoints() bool {
	w := c.running.Load()
	return w != nil && w.executor.Holder.GotCheckpoints()
}

func (c *Client) storedRun(run sheaf.RunID) (*store.Run, error) {
	w := c.running.Load()
	if w == nil {
		return nil, errNotRunning
	}
	return w.store.Run(run)
}

// Busy reports whether an execution holds a reservation, for example because it was cancelled and has not exited yet.
func (c *Client) Busy(ctx context.Context) bool {
	running := c.running.Load()
	if running == nil {
		return false
	}
	usage, err := running.executor.Usage(ctx)
	return err == nil && usage.Running > 0
}

// Flush makes the client start no more tasks, and waits until the servers have the results of those that have exited, or ctx is done.
func (c *Client) Flush(ctx context.Context) {
	if running := c.running.Load(); running != nil {
		running.executor.Flush(ctx)
	}
}

// AwaitSession reports whether the client has a session with a leader before ctx is done.
func (c *Client) AwaitSession(ctx context.Context) bool {
	running := c.running.Load()
	if running == nil {
		return false
	}
	_, _, err := running.session.Leader(ctx)
	return err == nil
}

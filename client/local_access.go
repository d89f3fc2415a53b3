package client

import (
	"context"
	"os"

	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

// OpenOutput opens a file of an attempt's output on this client, while Run is running. The caller may move the file if nobody
// needs this client's data afterwards.
func (c *Client) OpenOutput(run sheaf.RunID, partition int, attempt uint32, output, path string) (*os.File, error) {
	st, err := c.storedRun(run)
	if err != nil {
		return nil, err
	}
	f, _, err := st.OpenWithSize(store.Key{Partition: partition, Attempt: attempt}, output, path)
	return f, err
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
		return nil, sheaf.Unavailable.New("the client is not running")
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

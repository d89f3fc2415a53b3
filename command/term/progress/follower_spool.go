package progress

import (
	"context"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
)

// maxSpools is how many long logs are fetched concurrently, to hide the round trips to a distant cluster.
const maxSpools = 16

// prepareSpool sets spoolPrefix at its first use.
func (f *Follower) prepareSpool() (err error) {
	if f.spoolPrefix == "" {
		f.spoolPrefix, err = f.Spool()
	}
	return err
}

// spoolLongLogs spools the long logs of partitions concurrently. From the first error on it takes one after the other, because each
// may have to run again.
func (f *Follower) spoolLongLogs(ctx context.Context, batch []api.Ended) error {
	if f.Spool == nil || !slices.ContainsFunc(batch, func(e api.Ended) bool { return e.More }) {
		return nil
	}
	spooled := make([]bool, len(batch))
	var failed atomic.Bool
	failed.Store(f.prepareSpool() != nil)
	var group errgroup.Group
	group.SetLimit(maxSpools)
	for i, e := range batch {
		if !e.More || failed.Load() {
			continue
		}
		group.Go(func() error {
			spooled[i] = f.spool(ctx, e) == nil
			if !spooled[i] {
				failed.Store(true)
			}
			return nil
		})
	}
	_ = group.Wait() // spooled has the results
	for i := range batch {
		if spooled[i] {
			continue
		}
		if err := f.spoolOrRepeat(ctx, &batch[i]); err != nil {
			return err
		}
	}
	return nil
}

// spoolName returns the file that has a whole log of a partition until it is printed.
func (f *Follower) spoolName(partition int, stderr bool) string {
	return f.spoolPrefix + strconv.Itoa(partition) + "-" + strconv.FormatBool(stderr)
}

// spool saves the logs of a partition, so that they outlast its node. After an error they are read from the node at their turn.
func (f *Follower) spool(ctx context.Context, e api.Ended) error {
	if err := f.prepareSpool(); err != nil {
		return err
	}
	for i, head := range [2][]byte{e.Stdout, e.Stderr} {
		if err := f.spoolLog(ctx, e, i == stderrLog, head); err != nil {
			f.unspool(e.Partition)
			return err
		}
	}
	return nil
}

func (f *Follower) spoolLog(ctx context.Context, e api.Ended, stderr bool, head []byte) error {
	file, err := os.OpenFile(f.spoolName(e.Partition, stderr), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(head)
	if err == nil && e.More {
		rest := api.LogOptions{Attempt: e.Attempt, Stderr: stderr, Offset: int64(len(head))}
		err = f.log(e.Partition, rest).CopyTo(ctx, file)
	}
	return errors.Join(err, file.Close())
}

func (f *Follower) unspool(partition int) {
	if f.spoolPrefix != "" {
		_ = os.Remove(f.spoolName(partition, false)) // otherwise it goes with its directory
		_ = os.Remove(f.spoolName(partition, true))
	}
}

// OpenLog opens a log of a partition that has ended, from the spool if it is there. Only the callbacks may call it.
func (f *Follower) OpenLog(ctx context.Context, partition int, o api.LogOptions) (io.ReadCloser, error) {
	if spooled := f.openSpooled(partition, o); spooled != nil {
		return spooled, nil
	}
	return f.log(partition, o).Open(ctx)
}

// openSpooled returns nil if a log is not in the spool.
func (f *Follower) openSpooled(partition int, o api.LogOptions) io.ReadCloser {
	if f.spoolPrefix == "" {
		return nil
	}
	file, err := os.Open(f.spoolName(partition, o.Stderr))
	if err != nil {
		return nil
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(file, o.Offset, math.MaxInt64-o.Offset), file}
}

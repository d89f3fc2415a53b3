package split

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// StoredRows returns the rows that the servers hold for a run's table. It resumes an interrupted stream, and compares the rows
// with the table's digest at the end. A downstream run has no table: the servers derive its rows, and check their number.
func StoredRows(run sheaf.RunID, table *sheaf.Rows, leader func(context.Context) (wire.ServersClient, uint64, error)) Rows {
	return func(ctx context.Context, yield func(rows.Row) error) error {
		for c := rows.NewChecker(); ; {
			switch err := readRows(ctx, run, leader, c, yield); status.Code(err) {
			case codes.OK:
				return c.End(table)
			case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
				if err := wait.Sleep(ctx, retryDelay); err != nil {
					return err
				}
			default:
				return err
			}
		}
	}
}

// InlineRows returns the rows in the chunks of a job's table; nil if there are none.
func InlineRows(job *sheaf.Job, chunks [][]byte) Rows {
	if len(chunks) == 0 || job.Split == nil || job.Split.Rows == nil && job.Split.From == nil {
		return nil
	}
	return func(_ context.Context, yield func(rows.Row) error) error {
		c := rows.NewChecker()
		count, err := shard.Count(chunks)
		if err == nil {
			err = c.Chunks(chunks, 0, count, yield)
		}
		if err != nil {
			return err
		}
		return c.End(job.Split.Rows)
	}
}

// readRows reads rows until the stream ends.
func readRows(ctx context.Context, run sheaf.RunID, leader func(context.Context) (wire.ServersClient, uint64, error),
	c *rows.Checker, yield func(rows.Row) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream if reading stops early
	servers, _, err := leader(ctx)
	if err != nil {
		return err
	}
	stream, err := servers.ReadManifest(ctx, &wire.ReadManifestRequest{Run: string(run), First: uint32(c.Next())})
	if err != nil {
		return fmt.Errorf("read the rows of run %s: %w", run, err)
	}
	var open [][]byte // the chunks since the last in which a row began: the members of a large group continue in further ones
	var first, count int
	for {
		m, err := stream.Recv()
		if err != nil && !errors.Is(err, io.EOF) {
			return rowsError(run, err)
		}
		if err != nil || m.GetCount() > 0 {
			if err := c.Chunks(open, first, count, yield); err != nil {
				return err
			}
			open, first, count = open[:0], int(m.GetFirst()), int(m.GetCount())
		}
		if err != nil {
			return nil
		}
		open = append(open, m.GetData())
	}
}

// rowsError describes an error of the stream. An invalid stage will not get its rows by a second attempt.
func rowsError(run sheaf.RunID, err error) error {
	if status.Code(err) == codes.InvalidArgument {
		return sheaf.Invalid.New(status.Convert(err).Message())
	}
	return fmt.Errorf("read the rows of run %s: %w", run, err)
}

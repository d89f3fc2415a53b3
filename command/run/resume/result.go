package resume

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// LogOpener opens the stdout of a partition.
type LogOpener func(ctx context.Context, partition int, o api.LogOptions) (io.ReadCloser, error)

// WholeStdout returns a function that writes the stdout of a partition.
func WholeStdout(ctx context.Context, e api.Ended, openLog LogOpener) func(io.Writer) error {
	return func(w io.Writer) error {
		if _, err := w.Write(e.Stdout); err != nil || !e.More {
			return err
		}
		rest, err := openLog(ctx, e.Partition, api.LogOptions{Attempt: e.Attempt, Offset: int64(len(e.Stdout))})
		if err != nil {
			return err
		}
		_, err = io.Copy(w, rest)
		return errors.Join(err, rest.Close())
	}
}

// NewResult describes the success of a partition to the journal.
func NewResult(e api.Ended, units []int32, trace *deps.Trace, stdout func(io.Writer) error) uptodate.Result {
	return uptodate.Result{Units: units, Stdout: stdout, Trace: trace, Started: e.Started,
		Duration: time.Duration(e.DurationMs) * time.Millisecond}
}

// DecodeTrace returns the trace of a partition. If it has none, the result has a Gap.
func DecodeTrace(e api.Ended) *deps.Trace {
	if len(e.Trace) == 0 {
		return &deps.Trace{Gap: "an agent of the cluster is too old to trace"}
	}
	t, err := deps.Decode(e.Trace)
	if err != nil {
		return &deps.Trace{Gap: err.Error()}
	}
	return t
}

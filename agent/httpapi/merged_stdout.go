package httpapi

import (
	"context"
	"iter"
	"net/http"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// stdout sends the stdout of all partitions, in their order.
func (a *API) stdout(w http.ResponseWriter, r *http.Request, in *RunRead) error {
	return a.sendFinished(w, r, in, "application/octet-stream", func(body *startedWriter, snap *state.Snapshot, run *state.Run) error {
		return a.eachRecord(r.Context(), snap, run, allPartitions(run), true, func(rec api.Record) (err error) {
			if len(rec.Stdout) > 0 {
				_, err = body.Write(rec.Stdout)
			}
			return err
		})
	})
}

// resultsCSV sends the table of outcomes, with a column for each key of the last lines as in that of `agent run`.
func (a *API) resultsCSV(w http.ResponseWriter, r *http.Request, in *RunRead) error {
	return a.sendFinished(w, r, in, "text/csv; charset=utf-8", func(body *startedWriter, snap *state.Snapshot, run *state.Run) error {
		columns := run.Job.Split.Columns()
		if columns == nil {
			return sheaf.Invalid.Errorf("run %s has no results.csv: its job has neither rows nor a sweep", run.ID).WithField("job").
				WithHintf("/v1/job/%s/partitions lists the outcomes", run.ID)
		}
		table := resulttable.New(columns, a.partitionsWithRows(r.Context(), snap, run))
		defer table.Close()
		// The header needs all keys. Reading the logs twice saves keeping a line of each partition.
		err := a.eachLastLine(r.Context(), snap, run, func(_ int, line string) error {
			table.Keys.Add(line)
			return nil
		})
		if err != nil {
			return err
		}
		if err := table.Begin(body); err != nil {
			return err
		}
		if err := a.eachLastLine(r.Context(), snap, run, table.WriteUpTo); err != nil {
			return err
		}
		return table.End()
	})
}

// eachLastLine calls use with the last line of each partition's stdout, in their order.
func (a *API) eachLastLine(ctx context.Context, snap *state.Snapshot, run *state.Run, use func(partition int, line string) error) error {
	var last resulttable.LastLine
	return a.eachRecord(ctx, snap, run, allPartitions(run), true, func(rec api.Record) error {
		if _, err := last.Write(rec.Stdout); err != nil || rec.More {
			return err
		}
		line := last.String()
		last = resulttable.LastLine{}
		return use(rec.Partition, line)
	})
}

// sendFinished sends what write produces for a run that has ended. Before that, a caller would take a part for the whole.
func (a *API) sendFinished(w http.ResponseWriter, r *http.Request, in *RunRead, contentType string,
	write func(*startedWriter, *state.Snapshot, *state.Run) error) error {
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	if !run.Status.Terminal() {
		return sheaf.Conflict.Errorf("run %s has not ended", run.ID).WithField("job").
			WithHintf("/v1/job/%s/ended?logs=true streams its partitions as they end", run.ID)
	}
	headers.write(w)
	w.Header().Set("Content-Type", contentType)
	body := &startedWriter{to: w}
	err = write(body, snap, run)
	if err != nil && body.started {
		panic(http.ErrAbortHandler) // the data already sent cannot be retracted
	}
	return withLossHint(run, err)
}

func allPartitions(run *state.Run) sheaf.Ranges {
	return sheaf.Ranges{{First: 0, Last: run.Counts().Total - 1}}
}

// partitionsWithRows returns the partitions of a run in order, with all their rows.
func (a *API) partitionsWithRows(ctx context.Context, snap *state.Snapshot, run *state.Run) iter.Seq2[sheaf.Partition, error] {
	return func(yield func(sheaf.Partition, error) bool) {
		total, size := run.Counts().Total, resulttable.PageSize(run.Job.Split)
		for first := 0; first < total; first += size {
			page := make([]sheaf.Partition, min(size, total-first))
			for i := range page {
				page[i] = snap.Partition(run, first+i)
			}
			err := a.addRowValues(ctx, run, page, run.Job.Split.Batched())
			for _, p := range page {
				if !yield(p, err) || err != nil {
					return
				}
			}
		}
	}
}

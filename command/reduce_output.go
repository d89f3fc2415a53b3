package command

import (
	"context"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// printReduce prints the logs of a finished run's reduce. With -json, -t or -q, its stdout goes to stderr.
func (e *env) printReduce(ctx context.Context, c *api.Client, s sheaf.RunSummary) error {
	if !reduceEnded(s) {
		return nil
	}
	stdout := e.out
	if e.forPrograms() {
		stdout = e.err
	}
	p := &outputPrinter{
		env: e, client: c, run: string(s.ID), stdout: taskStream{to: stdout}, stderr: taskStream{to: e.err},
		printed: make([]bool, s.Reduce.Index+1), begun: begunLogs{partition: s.Reduce.Index, attempt: s.Reduce.Attempt},
	}
	if err := p.rest(ctx); err != nil && !closedOutput(err) {
		return fmt.Errorf("print the output of the reduce: %w", err)
	}
	return nil
}

// reduceEnded reports whether the run has a reduce whose logs are complete.
func reduceEnded(s sheaf.RunSummary) bool {
	r := s.Reduce
	return r != nil && r.Node != "" && (r.State == sheaf.PartitionSucceeded || r.State == sheaf.PartitionFailed)
}

// copyReduceLog returns a function that copies a log of the reduce. A log that its node cannot provide does not cost the result.
func (e *env) copyReduceLog(c *api.Client, s sheaf.RunSummary) func(context.Context, io.Writer, bool) error {
	return func(ctx context.Context, w io.Writer, stderr bool) error {
		body, err := c.Log(ctx, string(s.ID), s.Reduce.Index, api.LogOptions{Attempt: s.Reduce.Attempt, Stderr: stderr})
		if err != nil {
			if ctx.Err() == nil {
				e.warn(fmt.Sprintf("a log of the reduce is missing from the result: %v", err))
			}
			return ctx.Err()
		}
		defer body.Close()
		_, err = io.Copy(w, body)
		return err
	}
}

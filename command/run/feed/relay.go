package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/run/report"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// relay reports the partitions of one request to the program.
type relay struct {
	ui          *output.UI
	work        *workload.Work
	traced      bool
	calls       *CallLog
	callsByItem [][]int32
	events      *sender
	done        *event // ends the request

	receiveErrors map[int]error // why the files of a partition did not come back, until that is reported
	hasFailed     bool          // any partition
}

// follow reports the partitions of a run as they end. When ctx is done it stops the run, and still reports those that have finished.
func (r *relay) follow(ctx context.Context, s execution.Submission) error {
	followCtx, release := s.StopWhenDone(ctx)
	defer release()
	f := s.NewFollower()
	f.Unordered = true
	f.Ended = func(e api.Ended) error {
		r.ended(s, e)
		if e.State != sheaf.PartitionFailed && s.Handled != nil {
			s.Handled(e.Partition, r.receiveErrors[e.Partition] == nil)
		}
		return nil
	}
	f.Output = r.output
	f.Printed = func(e api.Ended) error { return r.printed(s.ID, e) }
	if err := f.Follow(followCtx); err != nil {
		return err
	}
	slices.Sort(r.done.Repeated)
	summary, _, err := s.Client.Summary(followCtx, s.ID, api.Read{})
	if err != nil {
		return err
	}
	p := summary.Partitions
	isReported := r.hasFailed && p.Succeeded+p.Failed >= p.Total // the program has the errors of its partitions
	switch {
	case summary.Status == sheaf.RunCancelled:
		return fmt.Errorf("run %s was stopped", s.ID)
	case summary.Error != "" && !isReported:
		return errors.New(summary.Error)
	}
	r.ui.WarnEscaped(summary.Warnings...)
	return nil
}

// ended receives the files of a partition, and records its calls.
func (r *relay) ended(s execution.Submission, e api.Ended) {
	if e.Attempt > 1 && !r.work.Request.OnCopies() {
		r.done.Repeated = append(r.done.Repeated, e.Partition)
	}
	var trace *deps.Trace
	if r.traced {
		trace = resume.DecodeTrace(e)
	}
	invalid := s.Files.NoteEnd(e, trace)
	var calls []int32
	if r.callsByItem != nil && r.work.Plan != nil {
		for _, item := range r.work.Plan.Items(e.Partition) {
			calls = append(calls, r.callsByItem[item]...)
		}
	}
	r.calls.record(e, trace, calls, fmt.Sprintf("%s-%d", s.ID, e.Partition), func() bool {
		if e.State == sheaf.PartitionFailed {
			return false
		}
		if missed, ok := errors.AsType[*deps.MissedError](invalid); ok { // only tasks with {out} can be invalid otherwise
			r.receiveErrors[e.Partition] = fmt.Errorf("%w\n%s", missed, missed.Hint())
			return false
		}
		_, err := s.Files.Receive(e)
		if err != nil {
			r.receiveErrors[e.Partition] = err
		}
		return err == nil
	})
}

func (r *relay) output(partition int, stderr bool, data []byte) error {
	chunk := event{ID: r.done.ID, Type: "stdout", Partition: partition, Data: data}
	if stderr {
		chunk.Type = "stderr"
	}
	return r.events.send(chunk)
}

// printed reports the end of a partition, after its last output.
func (r *relay) printed(run string, e api.Ended) error {
	end := event{ID: r.done.ID, Type: "ended", Run: run, Partition: e.Partition, Attempt: e.Attempt, Duration: e.DurationMs}
	if err := r.receiveErrors[e.Partition]; err != nil {
		delete(r.receiveErrors, e.Partition)
		end.Failure, end.Error = "return", err.Error()
		if _, isConflict := errors.AsType[*returned.ConflictError](err); isConflict {
			end.Code = "conflict"
		}
	}
	if e.State == sheaf.PartitionFailed {
		r.hasFailed = true
		cause, hint := report.DescribeFailure(r.work, e, string(e.Stderr))
		end.Failure, end.Error = cmp.Or(e.Failure, sheaf.FailExit.String()), cause
		if hint != "" {
			end.Error += "\n" + hint
		}
	}
	if r.work.Plan != nil {
		end.First, end.Count = r.work.FirstItem(e.Partition), len(r.work.Plan.Items(e.Partition))
		return r.events.send(end)
	}
	inputs, err := r.work.URLs.Find(e.Partition)
	if err != nil {
		return err
	}
	for _, atom := range inputs.Atoms {
		location, _ := r.work.List.Locate(atom.Path)
		end.URLs = append(end.URLs, location)
	}
	end.Count = inputs.Total
	return r.events.send(end)
}

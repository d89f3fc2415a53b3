package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// endedBatch is the maximum number of partitions whose logs are requested together.
	endedBatch = 1024
	// maxRecordWindow is more than the records of any batch.
	maxRecordWindow = 2 * endedBatch
	// endedLogBytes is the size from which the logs of a partition are cut. Longer ones are faster to read directly.
	endedLogBytes = 64 << 10
	// endedLineBytes is the size of logs at which a line is full.
	endedLineBytes = 1 << 20
	// endedDelay is the minimum time between two batches while many partitions are left, because each costs a request to
	// every node. Near the end it shrinks to endedDelayPerPartition for each.
	endedDelay             = 20 * time.Millisecond
	endedDelayPerPartition = 100 * time.Microsecond
)

// ended streams the partitions of a run as they end, each once.
func (a *API) ended(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Skip string `query:"skip" maxLength:"65536" doc:"leave out these partitions, for example 0-99,104, to resume a stream"`
	Logs bool   `query:"logs" doc:"include stdout and stderr, or their beginnings"`
}) error {
	ctx := r.Context()
	snap, run, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	var scan endedScan
	if in.Skip != "" {
		if scan.skip, err = sheaf.ParseRanges(in.Skip); err != nil {
			return sheaf.Invalid.Errorf("invalid skip %.64q", in.Skip).WithCause(err).WithField("skip").WithHint("write it as in 0-99,104")
		}
	}
	release, err := a.waits.acquire()
	if err != nil {
		return err
	}
	defer release()
	headers.write(w)
	a.announceHeartbeat(w)
	out := &endedWriter{api: a, lines: newNDJSONWriter(w), control: http.NewResponseController(w), logs: in.Logs, window: maxRecordWindow}
	beat := time.NewTicker(a.Limits.Heartbeat)
	defer beat.Stop()
	for id, lastBatch := run.ID, (time.Time{}); ; snap = a.Server.Snapshot() {
		run, changed := snap.WatchRun(id)
		if run == nil {
			return out.lines.finish(sheaf.NotFound.Errorf("run %q was deleted", id))
		}
		err := scan.next(run, func(batch []int) error {
			lastBatch = time.Now()
			return out.send(ctx, snap, run, batch)
		})
		if err != nil {
			return out.lines.finish(err)
		}
		if run.Status.Terminal() || scan.sent != nil && scan.left == 0 {
			return out.lines.finish(out.write(api.EndedLine{Done: true}))
		}
		_ = wait.Sleep(ctx, min(endedDelay, time.Duration(scan.left)*endedDelayPerPartition)-time.Since(lastBatch)) // see below
		select {
		case <-ctx.Done():
			return out.lines.finish(revocationError(ctx))
		case <-changed:
		case <-snap.Abandoned():
		case <-beat.C:
			if err := out.write(api.EndedLine{}); err != nil {
				return out.lines.finish(err)
			}
		}
	}
}

// endedScan finds the partitions that have ended since its last call. It reads only pages that have changed.
type endedScan struct {
	skip     sheaf.Ranges
	sent     []bool // by partition; nil before the run has any
	left     int
	pageDone []bool // all its partitions were sent
	index    uint64 // of the run at the last call
}

// next passes them to send, in ascending order.
func (s *endedScan) next(run *state.Run, send func(batch []int) error) error {
	if run.Partitions == nil {
		return nil
	}
	if total := run.Partitions.Len(); s.sent == nil {
		s.sent, s.left = make([]bool, total), total
		for _, x := range s.skip {
			for i := x.First; i <= min(x.Last, total-1); i++ {
				s.sent[i] = true
				s.left--
			}
		}
	}
	var batch []int
	k := -1
	for page := range run.Partitions.Pages() {
		k++
		if k == len(s.pageDone) {
			s.pageDone = append(s.pageDone, false)
		}
		failed := page.States.Has(sheaf.PartitionFailed) // whether those are final also depends on the run
		ended := page.States.Has(sheaf.PartitionSucceeded) || page.States.Has(sheaf.PartitionReused)
		if s.pageDone[k] || !failed && (!ended || page.Written > 0 && page.Written <= s.index) {
			continue
		}
		s.pageDone[k] = true
		for i := page.First; i < page.First+page.Len; i++ {
			switch {
			case s.sent[i]:
			case isFinal(run, i):
				s.sent[i], batch = true, append(batch, i)
				s.left--
			default:
				s.pageDone[k] = false
			}
		}
		if len(batch) >= endedBatch {
			if err := send(batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	s.index = run.Modified
	if len(batch) == 0 {
		return nil
	}
	return send(batch)
}

// isFinal reports whether a partition has ended with a result, and will not run again by itself.
func isFinal(run *state.Run, i int) bool {
	row := run.Row(i)
	return row.State.Terminal() && row.State != sheaf.PartitionCancelled && !run.AwaitsMemory(row)
}

// endedWriter writes the lines of the stream.
type endedWriter struct {
	api     *API
	lines   *ndjsonWriter
	control *http.ResponseController
	logs    bool
	window  int // how many records are requested together
}

func (w *endedWriter) write(line api.EndedLine) error {
	if err := w.lines.write(line); err != nil {
		return err
	}
	return w.control.Flush()
}

// errCutLog ends the reading of records at a partition with long logs, whose node is too old to cut them.
var errCutLog = errors.New("the logs of the partition are long")

// send writes partitions with their logs.
func (w *endedWriter) send(ctx context.Context, snap *state.Snapshot, run *state.Run, batch []int) error {
	list, refs := make([]api.Ended, len(batch)), []outputs.RecordRef(nil)
	for k, i := range batch {
		p := snap.Partition(run, i)
		list[k] = describeEnded(p)
		if w.logs && p.State == sheaf.PartitionFailed && hasSeveralHosts(snap, run) {
			list[k].Host = hostOf(snap, cmp.Or(snap.RanOn(run, i), p.Node))
		}
		if w.logs && p.Node != "" {
			producerRun, index := producer(run, p)
			refs = append(refs, outputs.RecordRef{Node: p.Node, Copy: p.Copy, Run: producerRun, Partition: index, Attempt: p.Attempt,
				Tag: k, Optional: p.State == sheaf.PartitionFailed}) // a failed partition is not run again when its node is lost
		}
	}
	written, size := 0, 0
	complete := func(ref outputs.RecordRef) error {
		refs = refs[1:]
		size += len(list[ref.Tag].Stdout) + len(list[ref.Tag].Stderr) + len(list[ref.Tag].Trace)
		if size < endedLineBytes {
			return nil
		}
		line := list[written : ref.Tag+1]
		defer clear(line)
		written, size = ref.Tag+1, 0
		return w.write(api.EndedLine{Partitions: line})
	}
	for len(refs) > 0 {
		switch err := w.readLogs(ctx, refs[:min(len(refs), w.window)], list, complete); {
		case errors.Is(err, errCutLog): // what the nodes have sent ahead is lost, so request little while logs are long
			w.window = 1
		case err != nil:
			return err
		default:
			w.window = min(2*w.window, maxRecordWindow)
		}
	}
	return w.write(api.EndedLine{Partitions: list[written:]})
}

// hostOf returns the machine of a node, or the ID of one that has left.
func hostOf(snap *state.Snapshot, id sheaf.NodeID) string {
	if n := snap.Node(id); n != nil {
		return n.Host()
	}
	return string(id)
}

// hasSeveralHosts reports whether more than one node has or had the driver of a run.
func hasSeveralHosts(snap *state.Snapshot, run *state.Run) bool {
	found := 0
	for n := range snap.Nodes() {
		if slices.ContainsFunc(n.Drivers, func(d sheaf.NodeDriver) bool { return d.Name == run.Job.Task.Driver }) {
			if found++; found > 1 {
				return true
			}
		}
	}
	return false
}

// readLogs adds the logs to the partitions in list, and calls complete for each. It returns errCutLog if a node sends more than
// endedLogBytes, so that the rest is not transferred.
func (w *endedWriter) readLogs(ctx context.Context, refs []outputs.RecordRef, list []api.Ended,
	complete func(outputs.RecordRef) error) error {
	reader := outputs.RecordReader{Node: w.api.Server.Node, Logs: true, LogLimit: endedLogBytes, Failed: recordError}
	reader.Each = func(ref outputs.RecordRef, reply *wire.ReadRecordsReply) error {
		e := &list[ref.Tag]
		if reply.Message != "" {
			e.Reason = reply.Message
		}
		if reply.Executor != "" && e.Host != "" { // the partition names the node that holds its logs
			e.Host = hostOf(w.api.Server.Snapshot(), sheaf.NodeID(reply.Executor))
		}
		if len(reply.Trace) > 0 {
			e.Trace = reply.Trace
		}
		e.Stdout, e.Stderr = append(e.Stdout, reply.Stdout...), append(e.Stderr, reply.Stderr...)
		isOverLimit := reply.More && len(e.Stdout)+len(e.Stderr) >= endedLogBytes
		e.More = reply.Cut || isOverLimit
		if !e.More && (reply.More || reply.ManifestMore) {
			return nil
		}
		if err := complete(ref); err != nil || !isOverLimit {
			return err
		}
		return errCutLog
	}
	reader.Lost = func(ref outputs.RecordRef) error {
		list[ref.Tag].Stderr = lostLogs(list[ref.Tag].Partition, ref.Node)
		return complete(ref)
	}
	for _, ref := range refs {
		if err := reader.Add(ctx, ref); err != nil {
			return err
		}
	}
	return reader.Flush(ctx)
}

// lostLogs returns the line that replaces the logs of a failed partition whose node is lost.
func lostLogs(partition int, node sheaf.NodeID) []byte {
	return fmt.Appendf(nil, "[… the logs of partition %d are unavailable: they were on node %s …]\n", partition, node)
}

func describeEnded(p sheaf.Partition) api.Ended {
	e := api.Ended{Partition: p.Index, State: p.State, Attempt: p.Attempt, ExitCode: -1, CPUMs: p.CPUMs, PeakMem: p.PeakMem}
	if p.State == sheaf.PartitionFailed {
		e.Failure = p.Reason
	}
	if p.ExitCode != nil {
		e.ExitCode = *p.ExitCode
	}
	if p.Started != nil && p.Ended != nil {
		e.Started, e.DurationMs = *p.Started, p.Ended.Sub(*p.Started).Milliseconds()
	}
	return e
}

package run

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/progress"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/sheaf"
)

// feedRequest is a line of stdin with -feed. See "Feeding runs from a program" in docs/workers.md.
type feedRequest struct {
	ID    int      `json:"id"`
	Globs []string `json:"globs"`
	Items []byte   `json:"items"` // each ends with NUL
	Batch int      `json:"n"`
	Jobs  int      `json:"j"`
	List  bool     `json:"list"`
	Code  []string `json:"code"`
	Stop  bool     `json:"stop"`

	Open   string         `json:"open"`
	Resume *resumeRequest `json:"resume"`
	Calls  [][]int32      `json:"calls"` // by item
}

// feedEvent is a line of stdout with -feed.
type feedEvent struct {
	ID   int    `json:"id"`
	Type string `json:"type"` // ready, stdout, stderr, ended or done

	Run       string   `json:"run,omitempty"`
	Partition int      `json:"partition"`
	Attempt   uint32   `json:"attempt,omitempty"`
	Duration  int64    `json:"duration_ms,omitempty"`
	First     int      `json:"first,omitempty"` // the index of the partition's first item
	Count     int      `json:"count,omitempty"`
	URLs      []string `json:"urls,omitempty"`
	Failure   string   `json:"failure,omitempty"`
	Error     string   `json:"error,omitempty"`
	Data      []byte   `json:"data,omitempty"`
	Slots     int      `json:"slots,omitempty"`
	Repeated  []int    `json:"repeated,omitempty"` // the partitions in place that may have started more than once

	Files map[string]uint64 `json:"files,omitempty"` // the digest of each file that is code
	Copy  int               `json:"copy,omitempty"`  // how many other programs have the key open
	Note  string            `json:"note,omitempty"`
}

// feedConflicts are the flags that name items, or that concern the command's own outputs and outcome.
var feedConflicts = []string{"n", "max-bytes", "group-by", "uneven", "0", "rows", "sweep", "pipe", "records", "o", "unordered", "tag",
	"dry-run", "resume", "only-failed", "tolerate", "stop-after", "detach", "checkpoint", "json", "t", "ui"}

// feed runs the requests of a program concurrently, on one target and with the same workers.
type feed struct {
	*Runner
	argv  []string
	local sharedAgent
	calls callJournal

	mu      sync.Mutex
	encoder *json.Encoder
}

func checkFeedFlags(flags *pflag.FlagSet, args []string) error {
	if len(args) > 0 {
		return exit.Usagef("-feed cannot be combined with items: its requests name them")
	}
	for _, name := range feedConflicts {
		if flags.Changed(name) {
			return exit.Usagef("-%s cannot be combined with -feed", name)
		}
	}
	return nil
}

// runFeed serves requests until stdin ends, and then stops their runs. The target is open.
func (r *Runner) runFeed(parent context.Context, argv []string) error {
	output.IgnoreSIGPIPE()
	defer r.Linger(parent)()
	ctx, cancel := context.WithCancelCause(parent)
	f := &feed{Runner: r, argv: argv, encoder: json.NewEncoder(r.UI.Stdout)}
	r.workerFlags.invocation = launcher.FeedPrefix + rand.Text()
	defer f.calls.close()
	defer f.local.close()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel(nil)

	requests := make(chan feedRequest)
	go func() { cancel(readRequests(ctx, r.UI.Stdin, requests)) }() // after Ctrl-C it may be left waiting until the process exits
	if err := f.send(feedEvent{Type: "ready", Slots: cmp.Or(r.taskFlags.jobs, r.target.concurrency())}); err != nil {
		return err
	}
	for {
		select {
		case req := <-requests:
			running.Go(func() {
				done := feedEvent{ID: req.ID, Type: "done"}
				if err := f.handle(ctx, req, &done); err != nil {
					done.Error = output.WithHint(err)
				}
				if err := f.send(done); err != nil {
					cancel(err)
				}
			})
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		}
	}
}

// readRequests returns io.EOF at the regular end.
func readRequests(ctx context.Context, stdin io.Reader, requests chan<- feedRequest) error {
	decoder := json.NewDecoder(stdin)
	decoder.DisallowUnknownFields()
	for {
		var req feedRequest
		if err := decoder.Decode(&req); errors.Is(err, io.EOF) || err == nil && req.Stop {
			return io.EOF
		} else if err != nil {
			return exit.Usagef("-feed: invalid request on standard input: %v", err)
		}
		select {
		case requests <- req:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f *feed) send(e feedEvent) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.encoder.Encode(e); err != nil {
		return fmt.Errorf("write to standard output: %w", err)
	}
	return nil
}

// handle serves one request, and completes the event that ends it.
func (f *feed) handle(ctx context.Context, req feedRequest, done *feedEvent) (err error) {
	switch {
	case req.Code != nil:
		done.Data, done.Files = journal.Digest(f.setupFlags.code(req.Code, req.Code))
	case req.Open != "":
		done.Copy, err = f.calls.open(req.Open)
	case req.Resume != nil:
		err = f.calls.start(f.Runner, req.Resume, done)
	default:
		err = f.run(ctx, req, done)
	}
	return err
}

// run lists the items of a request, and runs them.
func (f *feed) run(ctx context.Context, req feedRequest, done *feedEvent) (err error) {
	r, release := f.fork(req.Jobs)
	defer release()
	o := items.Options{Args: req.Globs, Null: true, BatchSize: req.Batch}
	if len(req.Globs) == 0 || len(req.Items) > 0 {
		o.Stdin = bytes.NewReader(req.Items)
	}
	if r.list, err = items.Read(ctx, o); err != nil {
		return err
	}
	r.UI.Warn(r.list.Warnings...)
	if req.List {
		for item := range r.list.Len() {
			done.Data = append(append(done.Data, r.list.Values(item)[0]...), 0)
		}
		return nil
	}
	if r.command, err = cmdline.Parse(f.argv, r.list, cmdline.Options{Worker: r.workerFlags.enabled, Env: r.taskFlags.env}); err != nil {
		return err
	}
	if err := errors.Join(r.checkProgram(), r.planItems()); err != nil || r.plan != nil && r.plan.Len() == 0 {
		return err
	}
	if r.plan != nil {
		if err := f.calls.checkCalls(req.Calls, r.list.Len()); err != nil {
			return err
		}
	}
	request, traced := f.calls.traceRequest(r)
	job, err := r.buildJob(ctx)
	if err != nil {
		return err
	}
	r.applySetup(job)
	if r.traced = traced; traced {
		setMeta(job, deps.RequestMeta, request.Encode())
	}
	if u := r.sender(); u != nil {
		u.tree.OnReturn = f.calls.noteReturn
		defer func() { r.warnLines(u.missed.Warning()) }()
	}
	return r.target.run(ctx, job, func(ctx context.Context, s submission) error { return f.follow(ctx, r, req.Calls, done, s) })
}

// finish receives the files of a partition that has ended, and records its calls. It returns why the files did not come back.
func (f *feed) finish(r *Runner, s submission, e api.Ended, callsByItem [][]int32) (receiveErr error) {
	var t *deps.Trace
	if r.traced {
		t = decodeTrace(e)
		if u := r.sender(); u != nil {
			u.missed.Add(t, e.State == sheaf.PartitionFailed)
		}
	}
	var calls []int32
	if callsByItem != nil && r.plan != nil {
		for _, item := range r.plan.Items(e.Partition) {
			calls = append(calls, callsByItem[item]...)
		}
	}
	f.calls.record(r, e, t, calls, fmt.Sprintf("%s-%d", s.id, e.Partition), func() bool {
		if e.State != sheaf.PartitionFailed && s.receive != nil {
			_, receiveErr = s.receive(e, func() ([]string, error) { return nil, nil })
		}
		return e.State != sheaf.PartitionFailed && receiveErr == nil
	})
	return receiveErr
}

// follow reports the partitions of a run as they end. When ctx is done it stops the run, and still reports those that have finished.
func (f *feed) follow(ctx context.Context, r *Runner, calls [][]int32, done *feedEvent, s submission) error {
	id := done.ID
	followCtx, release := stopWhenDone(ctx, s)
	defer release()
	receiveErrors, failed := map[int]error{}, false
	follower := progress.Follower{Client: s.client, Run: s.id, Unordered: true, Prefetch: s.prefetch, BeforeLongLog: s.beforeLongLog,
		Spool: s.spool,
		Ended: func(e api.Ended) error {
			if !r.uploadsFiles() && e.Attempt > 1 {
				done.Repeated = append(done.Repeated, e.Partition)
			}
			receiveErrors[e.Partition] = f.finish(r, s, e, calls)
			return nil
		},
		Output: func(partition int, stderr bool, data []byte) error {
			event := feedEvent{ID: id, Type: "stdout", Partition: partition, Data: data}
			if stderr {
				event.Type = "stderr"
			}
			return f.send(event)
		},
		Printed: func(e api.Ended) error {
			event, err := r.describeEnded(e, receiveErrors[e.Partition])
			if delete(receiveErrors, e.Partition); err != nil {
				return err
			}
			event.ID, event.Run, failed = id, s.id, failed || e.State == sheaf.PartitionFailed
			return f.send(event)
		}}
	if err := follower.Follow(followCtx); err != nil {
		return err
	}
	summary, _, err := s.client.Summary(followCtx, s.id, api.Read{})
	slices.Sort(done.Repeated)
	switch p := summary.Partitions; {
	case err != nil:
		return err
	case summary.Status == sheaf.RunCancelled:
		return fmt.Errorf("run %s was stopped", s.id)
	case summary.Error != "" && (!failed || p.Succeeded+p.Failed < p.Total):
		return errors.New(summary.Error)
	}
	r.UI.WarnEscaped(summary.Warnings...)
	return nil
}

// describeEnded returns the event of an ended partition. receiveErr is why its files did not come back.
func (r *Runner) describeEnded(e api.Ended, receiveErr error) (feedEvent, error) {
	event := feedEvent{Type: "ended", Partition: e.Partition, Attempt: e.Attempt, Duration: e.DurationMs}
	if receiveErr != nil {
		event.Failure, event.Error = "return", receiveErr.Error()
	} else if e.State == sheaf.PartitionFailed {
		cause, hint := r.describeFailure(e)
		if event.Failure, event.Error = cmp.Or(e.Failure, sheaf.FailExit.String()), cause; hint != "" {
			event.Error += "\n" + hint
		}
	}
	if r.plan != nil {
		members := r.plan.Items(e.Partition)
		event.First, event.Count = int(members[0]), len(members)
		return event, nil
	}
	inputs, err := r.findURLs(e.Partition)
	for _, atom := range inputs.Atoms {
		url, _ := r.list.Locate(atom.Path)
		event.URLs = append(event.URLs, url)
	}
	event.Count = inputs.Total
	return event, err
}

// Package feed implements `agent run -feed`, through which programs run lists of items. PROTOCOL.md describes it.
package feed

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/jobdef"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/resume/uptodate"
)

// feed runs the requests of a program concurrently, on one target and with the same workers.
type feed struct {
	ui         *output.UI
	req        *request.Request
	software   *software.Environment
	executor   execution.Executor
	invocation string // see jobdef.Options
	calls      *CallLog
	events     *sender
}

// Serve handles the requests on stdin until that ends, and then stops their runs. The target is open. The caller closes it, and then calls.
func Serve(parent context.Context, ui *output.UI, req *request.Request, tools *software.Environment, t execution.Executor,
	calls *CallLog) error {
	output.IgnoreSIGPIPE()
	ctx, cancel := context.WithCancelCause(parent)
	f := &feed{ui: ui, req: req, software: tools, executor: t, invocation: rand.Text(), calls: calls,
		events: &sender{encoder: json.NewEncoder(ui.Stdout)}}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel(nil)

	messages := make(chan message)
	go func() { cancel(readRequests(ctx, f.ui.Stdin, messages)) }() // after Ctrl-C it may be left waiting until the process exits
	if err := f.events.send(event{Type: "ready", Slots: cmp.Or(req.Tasks.Jobs, t.Concurrency())}); err != nil {
		return err
	}
	for {
		select {
		case m := <-messages:
			running.Go(func() {
				done := event{ID: m.ID, Type: "done"}
				if err := f.handle(ctx, m, &done); err != nil {
					done.Error = phrase.WithHint(err)
				}
				if err := f.events.send(done); err != nil {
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

// handle serves one request, and completes the event that ends it.
func (f *feed) handle(ctx context.Context, m message, done *event) (err error) {
	switch {
	case m.Code != nil:
		done.Data, done.Files = uptodate.Digest(f.software.Code(m.Code, m.Code))
	case m.Origin:
		var origin statedir.Origin
		origin, err = statedir.Locate()
		done.Data = []byte(origin.Path)
	case m.Open != "":
		done.Copy, err = f.calls.open(m.Open)
	case m.Names != nil:
		err = f.calls.addNames(m.Names)
	case m.Resume != nil:
		err = f.calls.start(f.software, m.Resume, done)
	default:
		err = f.run(ctx, m, done)
	}
	return err
}

// run lists the items of a request, and runs them.
func (f *feed) run(ctx context.Context, m message, done *event) error {
	o := items.Options{Args: m.Globs, Null: true, BatchSize: m.Batch}
	if len(m.Globs) == 0 || len(m.Items) > 0 {
		o.Stdin = bytes.NewReader(m.Items)
	}
	list, err := items.Read(ctx, o)
	if err != nil {
		return err
	}
	f.ui.Warn(list.Warnings...)
	if m.List {
		for item := range list.Len() {
			done.Data = append(append(done.Data, list.Values(item)[0]...), 0)
		}
		return nil
	}
	w, err := f.plan(list, m)
	if err != nil || w.IsEmpty() {
		return err
	}

	out, err := place.NewOut(f.ui, w, nil, nil)
	if err != nil {
		return err
	}
	var state resume.State // the journal of a feed has calls, not tasks
	checkpoints, err := checkpoint.Open(f.ui, w, state)
	if err != nil {
		return err
	}
	run := f.executor.NewRun(execution.Inputs{Work: w, State: state, Out: out, Checkpoints: checkpoints, OnReturn: f.calls.noteReturn})
	defer run.Close()
	trace := f.calls.traceRequest()
	job, err := jobdef.Build(ctx, f.ui, w, run, jobdef.Options{Trace: trace, Invocation: f.invocation})
	if err != nil {
		return err
	}
	r := &relay{ui: f.ui, work: w, traced: trace != nil, calls: f.calls, callsByItem: m.Calls, events: f.events, done: done,
		receiveErrors: map[int]error{}}
	_, err = run.Execute(ctx, job, r.follow)
	return err
}

// plan divides all items of a request among partitions.
func (f *feed) plan(list *items.List, m message) (*workload.Work, error) {
	req := f.req
	if m.Jobs != 0 {
		req = req.WithJobs(m.Jobs)
	}
	w, err := workload.New(req, f.software, workload.Selection{List: list})
	if err != nil {
		return nil, err
	}
	if err := w.CheckProgram(f.ui); err != nil {
		return nil, err
	}
	if list.Kind == items.Staged {
		return w, nil
	}
	w = w.WithPlan(w.Command.Plan(nil))
	if w.IsEmpty() {
		return w, nil
	}
	return w, f.calls.checkCalls(m.Calls, list.Len())
}

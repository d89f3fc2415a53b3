package resume

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/deps"
)

// Pending is the outcome of comparing the items with the journal.
type Pending struct {
	Plan *items.Plan // nil for URLs
	// Trace is what the nodes need to trace the tasks, or nil if they are not traced.
	Trace *deps.Request
}

// Plan divides the items that have to run among partitions. It reserves the outputs of finished items in out, which may be nil.
func (s *State) Plan(w *workload.Work, out *outdir.Dir) (Pending, error) {
	if s.req.Remote.Detach { // nobody would record its results
		s.Close()
	}
	traced := s.wantsTrace()
	var p Pending
	if w.List.Kind == items.Staged {
		s.Close()
		if s.req.Resume.SkipsItems() {
			return p, exit.Usagef("-resume and -only-failed do not work with URLs\n" +
				"omit the flag, or make the bucket or each file an input of a jobspec: `agent run FILE` runs only what changed")
		}
	} else {
		if err := s.start(w, traced, out); err != nil {
			return p, err
		}
		p.Plan = s.planPending(w)
	}
	if traced {
		p.Trace = NewTraceRequest(s.req, s.Journal)
	}
	return p, nil
}

// wantsTrace reports whether the tasks are traced, if they can be. It asks about the earlier run, so it precedes the journal's start.
func (s *State) wantsTrace() bool {
	if !s.req.CanTrace() || s.Journal != nil && s.Journal.IsUntraceable() {
		return false
	}
	switch {
	case s.req.OnCopies():
		return true // to report the files that tasks have missed
	case s.req.Resume.Mode == journal.OnlyFailed:
		return s.Journal.WasTraced()
	}
	return s.req.Resume.Mode == journal.Resume
}

// NewTraceRequest returns what the nodes need to trace tasks. j has started, or is nil.
func NewTraceRequest(req *request.Request, j *journal.Journal) *deps.Request {
	if j == nil || req.OnCopies() { // the paths of this machine mean nothing there
		return new(deps.Request)
	}
	return new(j.TraceRequest())
}

// start compares the items with the journal, if there is one.
func (s *State) start(w *workload.Work, traced bool, out *outdir.Dir) error {
	if s.Journal == nil {
		return nil
	}
	plan := describeList(w, false)
	if readsIndex, readsCount := s.Journal.ReadsPlace(plan); readsIndex || readsCount { // $SHEAF_PARTITION_INDEX counts like {#}
		w.Command.NumberBatches()
		plan = describeList(w, readsIndex)
	}
	plan.Traced = traced
	plan.KeepOutput = func(name string) {
		if out != nil {
			out.Reserve(name, outdir.Earlier)
		}
	}
	err := s.Journal.Start(plan)
	switch {
	case err == nil:
		s.noteChangedVariables()
	case s.req.Resume.SkipsItems():
		return err
	default:
		s.ui.Warnf("this run cannot be resumed: %v", err)
	}
	return nil
}

func (s *State) planPending(w *workload.Work) *items.Plan {
	if !s.req.Resume.SkipsItems() {
		return w.Command.Plan(nil)
	}
	if !w.List.Batched() || w.List.Numbered() {
		return w.Command.Plan(func(item int) bool { return s.Journal.State(item) == journal.Pending })
	}
	pending, total := s.Journal.Batches()
	plan := w.List.PlanBatches(total)
	for _, batch := range pending {
		plan.Add(batch.Number, batch.Items)
	}
	return plan
}

// describeList describes the list to the journal, whose items are the list's members and whose units are the list's items. readsIndex
// says that tasks read their number from a variable.
func describeList(w *workload.Work, readsIndex bool) journal.Plan {
	l, req := w.List, w.Request
	usesNumber, usesOut := w.Command.UsesNumber() || readsIndex, w.Command.UsesOut()
	p := journal.Plan{
		Units:     l.Len(),
		Range:     l.Members,
		Name:      func(member int) string { return strings.Join(l.Values(member), "\x00") },
		Paths:     l.Values,
		Files:     l.Kind == items.Files,
		Sweep:     l.Kind == items.Sweep,
		Groups:    l.Grouped() || l.Numbered(),
		Batches:   l.Batched() && !l.Numbered(),
		BatchSize: fmt.Sprint(req.Items.BatchSize, int64(req.Items.MaxBytes)),
		Numbered:  usesNumber || l.Numbered(),
		Named:     w.Command.NamedFiles(),
		WorkDir:   w.Command.WorkDirWords(),
		Commands:  w.Command.IsCommandList(),
		Cut:       w.Command.Cut,
		OnCopies:  req.OnCopies(),
		Remote:    req.Remote.SharedFS,
	}
	switch l.Kind {
	case items.Pieces:
		p.Name, p.Paths = l.ID, l.Files
		p.PieceBytes, p.TempDir = w.Pieces.MaxBytes, w.Pieces.Dir()
	case items.Rows, items.Sweep:
		p.Columns = l.Columns
	}
	if p.Units > 0 {
		_, p.Items = l.Members(p.Units - 1)
	}
	p.Key = func(item int) (key string) {
		if usesOut {
			key = l.Out(item)
		}
		if usesNumber {
			key += "\x00" + strconv.Itoa(item)
		}
		return key
	}
	return p
}

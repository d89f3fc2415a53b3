package feed

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/software"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/workdir"
)

// maxCopies bounds the programs that use one key at the same time.
const maxCopies = 1000

// Journal is the journal of a feed. Its methods may be called concurrently.
type Journal struct {
	ui  *output.UI
	req *request.Request

	mu      sync.Mutex
	state   *statedir.Dir
	journal *journal.Journal // nil before start
	names   []string
	warned  bool // of a call without a trace
}

// NewJournal returns a journal that records nothing until the program asks for it.
func NewJournal(ui *output.UI, req *request.Request) *Journal { return &Journal{ui: ui, req: req} }

// open locks the state of a key. While other programs have that, it takes a further one. It returns its number.
func (c *Journal) open(key string) (number int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != nil {
		return 0, errors.New("a key is already open")
	}
	for ; number < maxCopies; number++ {
		c.state, err = statedir.Open("feed", key, strconv.Itoa(number))
		if !errors.Is(err, statedir.ErrLocked) {
			break
		}
	}
	return number, err
}

// start compares the calls with the journal. done gets a byte for each, which is 1 if it has to run, and the line that counts them.
func (c *Journal) start(tools *software.Environment, req *resumeRequest, done *event) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names = splitNames(req.Names)
	if c.state == nil || c.journal != nil || len(req.States) != len(c.names) {
		return errors.New("resume must follow open, once, and have a state for each name")
	}
	command := tools.Code(nil, slices.DeleteFunc(slices.Clone(c.req.Resume.With), isReserved))
	command.Matched, command.Ignore, command.Outdated = c.req.Resume.Matched, c.req.Resume.Ignore, req.Outdated
	j, err := journal.Open(c.state.Path, journal.Options{Mode: journal.Resume, Command: command, Warn: c.ui.WarnLines,
		Notify: func(message string) { done.Note = output.Escape(message) }})
	if err != nil {
		return err
	}
	c.journal = j
	if err := j.Start(c.plan(req)); err != nil {
		return err
	}
	done.Data = make([]byte, len(c.names))
	for i, state := range req.States {
		switch {
		case j.State(i) == journal.Done:
		case callState(state) >= hasValidResult:
			j.Record(journal.Result{Units: []int32{int32(i)}, Edited: callState(state) == hasValidEdit})
		default:
			done.Data[i] = 1
		}
	}
	return nil
}

func splitNames(list []byte) []string {
	names := strings.Split(string(list), "\x00")
	return names[:len(names)-1]
}

// isReserved reports whether a path is in a directory of Sheaf's own.
func isReserved(path string) bool { return strings.HasPrefix(path, workdir.ReservedPrefix) }

func (c *Journal) plan(req *resumeRequest) journal.Plan {
	isFile := make([]bool, len(c.names))
	for i := 0; !req.Files && i < len(c.names); i++ {
		info, err := os.Stat(c.names[i])
		isFile[i] = err == nil && info.Mode().IsRegular()
	}
	return journal.Plan{Items: len(c.names), Units: len(c.names), Files: req.Files,
		Traced: c.req.CanTrace(), OnCopies: c.req.OnCopies(), Remote: c.req.Remote.SharedFS,
		Name:   func(i int) string { return c.names[i] },
		Paths:  func(i int) []string { return c.names[i : i+1] },
		Range:  func(i int) (int, int) { return i, i + 1 },
		Key:    func(int) string { return "" },
		IsFile: func(i int) bool { return i < len(isFile) && isFile[i] },
		IsLost: func(i int) bool { return callState(req.States[i]) != hasResult },
		Named: func(i int) (globs []string) {
			for _, path := range splitNames(req.Named[i]) {
				globs = append(globs, pattern.QuoteMeta(path, 0))
			}
			return globs
		}}
}

// traceRequest returns what the nodes need to trace the calls, or nil if they are not traced.
func (c *Journal) traceRequest() *deps.Request {
	c.mu.Lock()
	defer c.mu.Unlock()
	wanted := c.req.OnCopies() // to report the files that calls have missed
	if c.journal != nil {
		wanted = !c.journal.IsUntraceable()
	}
	if !wanted || !c.req.CanTrace() {
		return nil
	}
	return resume.NewTraceRequest(c.req, c.journal)
}

// noteReturn is that of the journal. Only the function that record gets may call it.
func (c *Journal) noteReturn(name string) {
	if c.journal != nil {
		c.journal.NoteReturn(name)
	}
}

// record handles the end of a partition. receive moves its files into place, and reports whether it has succeeded. calls has its calls,
// or is nil if the items are URLs, and name then names the only one.
func (c *Journal) record(e api.Ended, t *deps.Trace, calls []int32, name string, receive func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.journal == nil {
		receive()
		return
	}
	if t != nil {
		c.journal.NoteTrace(t)
	}
	if !receive() {
		return
	}
	if calls == nil {
		if t != nil && t.Gap == "" && len(t.Calls) == 0 { // the worker has found that the program has the result
			return
		}
		calls = []int32{int32(len(c.names))}
		c.names = append(c.names, name)
	}
	if gap := findGap(t, len(calls)); gap != "" && !c.warned {
		c.warned = true
		c.ui.Warnf("calls ran without a trace: %s\nname the files that they read with -with PATH, and add -no-trace", output.Escape(gap))
	}
	c.journal.RecordCalls(calls, t, e.Started, time.Duration(e.DurationMs)*time.Millisecond)
}

// findGap says why one of the calls of a partition has no trace, if they should have one.
func findGap(t *deps.Trace, calls int) string {
	switch {
	case t == nil:
		return ""
	case t.Gap == "" && len(t.Calls) != calls:
		return fmt.Sprintf("the worker has marked the end of %d calls instead of %d", len(t.Calls), calls)
	}
	return t.Gap
}

// checkCalls returns an error if a request names calls that the journal does not have, or lacks those of an item.
func (c *Journal) checkCalls(calls [][]int32, items int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	isUnknown := func(call int32) bool { return call < 0 || int(call) >= len(c.names) }
	isInvalid := func(list []int32) bool { return len(list) == 0 || slices.ContainsFunc(list, isUnknown) }
	if c.journal != nil && (len(calls) != items || slices.ContainsFunc(calls, isInvalid)) {
		return errors.New("after resume, calls must have positions in its names for each item")
	}
	return nil
}

// Close ends the journal. No task may be running any more.
func (c *Journal) Close() {
	if c.journal != nil {
		c.journal.Close()
	}
	if c.state != nil {
		c.state.Close()
	}
}

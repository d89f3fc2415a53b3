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
	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxCopies bounds the programs that use one key at the same time.
const maxCopies = 1000

// CallLog is the journal of a feed. Its methods may be called concurrently.
type CallLog struct {
	ui  *output.UI
	req *request.Request

	mu       sync.Mutex
	state    *statedir.Dir
	earlier  *uptodate.Earlier  // nil before start
	recorder *uptodate.Recorder // likewise
	trace    *deps.Request      // for calls that are recorded; nil if they cannot be traced
	names    []string
	warned   bool // of a call without a trace
}

// NewCallLog returns a log that records nothing until the program asks for it.
func NewCallLog(ui *output.UI, req *request.Request) *CallLog { return &CallLog{ui: ui, req: req} }

// open locks the state of a key. While other programs have that, it takes a further one. It returns its number.
func (c *CallLog) open(key string) (number int, err error) {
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
	if err == nil {
		c.state.Describe(c.ui.Warn, statedir.Description{Command: "(calls of a Python function)", IsLasting: true,
			PythonStore: key + "." + strconv.Itoa(number)})
	}
	return number, err
}

// addNames appends to the list of calls.
func (c *CallLog) addNames(list []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == nil || c.recorder != nil {
		return errors.New("names must come between open and resume")
	}
	c.names = append(c.names, splitNames(list)...)
	return nil
}

// start compares the calls with the journal. done gets a byte for each, which is 1 if it has to run, and the line that counts them.
func (c *CallLog) start(tools *software.Environment, req *resumeRequest, done *event) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == nil || c.recorder != nil || len(req.States) != len(c.names) {
		return errors.New("resume must follow open, once, and have a state for each name")
	}
	command := tools.Code(nil, slices.DeleteFunc(slices.Clone(c.req.Resume.With), isReserved))
	command.Matched, command.Ignore, command.Outdated = c.req.Resume.Matched, c.req.Resume.Ignore, req.Outdated
	command.Env = append(command.Env, c.req.Resume.Objects...)
	command.Inherits = c.req.InheritsVariables()
	command.Changed = splitNames(req.Changed[allCalls])
	origin, err := statedir.Locate()
	if err != nil {
		return err
	}
	earlier, err := uptodate.Open(c.state.Path, uptodate.Options{Mode: uptodate.Resume, Command: command, Origin: origin.Path,
		Accept: c.req.Resume.Accept, Rerun: c.req.Resume.Rerun, Redo: c.req.Resume.Redo, ByTime: c.req.Resume.ByTime, Warn: c.ui.WarnLines,
		Notify: func(message string) { done.Note = strings.TrimPrefix(done.Note+"; "+phrase.Escape(message), "; ") }})
	if err != nil {
		return err
	}
	c.earlier = earlier
	untraceable := earlier.IsUntraceable()
	progress, recorder, err := earlier.Start(c.plan(req))
	if err != nil {
		return err
	}
	c.recorder = recorder
	if err := progress.Err(); err != nil {
		return sheaf.Conflict.New(err.Error())
	}
	if !untraceable {
		c.trace = resume.NewTraceRequest(c.req, progress)
	}
	done.Data = make([]byte, len(c.names))
	for i, state := range req.States {
		switch {
		case progress.State(i) == uptodate.Done:
		case (callState(state) == hasValidResult && !c.req.Resume.Rerun) || callState(state) == hasValidEdit:
			recorder.Record(uptodate.Result{Units: []int32{int32(i)}, Edited: callState(state) == hasValidEdit})
		case progress.State(i) == uptodate.Withheld: // a map cannot skip a call
			return sheaf.Conflict.Errorf("cannot repeat the call on %q: the files that it has edited cannot be saved first", c.names[i]).
				WithHintf("to repeat it without a copy, add -redo %s", phrase.ShellQuote(runpath.EscapeGlob(c.names[i])))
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

func (c *CallLog) plan(req *resumeRequest) uptodate.Plan {
	isFile := make([]bool, len(c.names))
	for i := 0; !req.Files && i < len(c.names); i++ {
		info, err := os.Stat(c.names[i])
		isFile[i] = err == nil && info.Mode().IsRegular()
	}
	return uptodate.Plan{Items: len(c.names), Units: len(c.names), Files: req.Files,
		Traced: c.req.CanTrace(), OnCopies: c.req.OnCopies(), Remote: c.req.Remote.SharedFS,
		Name:    func(i int) string { return c.names[i] },
		Paths:   func(i int) []string { return c.names[i : i+1] },
		Range:   func(i int) (int, int) { return i, i + 1 },
		Key:     func(int) string { return "" },
		IsFile:  func(i int) bool { return i < len(isFile) && isFile[i] },
		IsLost:  func(i int, held bool) bool { return !callState(req.States[i]).matches(held) },
		Changed: func(i int) []string { return splitNames(req.Changed[i]) },
		Mentions: func(i int) bool {
			_, found := slices.BinarySearch(req.Mentions, i)
			return found
		},
		Named: func(i int) (globs []string) {
			for _, path := range splitNames(req.Named[i]) {
				globs = append(globs, pattern.QuoteMeta(path, 0))
			}
			return globs
		}}
}

// traceRequest returns what the nodes need to trace the calls, or nil if they are not traced.
func (c *CallLog) traceRequest() *deps.Request {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.req.CanTrace():
		return nil
	case c.recorder != nil:
		return c.trace
	case c.req.OnCopies(): // to report the files that calls have missed
		return resume.NewTraceRequest(c.req, nil)
	}
	return nil
}

// noteReturn is that of the journal. Only the function that record gets may call it.
func (c *CallLog) noteReturn(name string) {
	if c.recorder != nil {
		c.recorder.NoteReturn(name)
	}
}

// record handles the end of a partition. receive moves its files into place, and reports whether it has succeeded. calls has its calls,
// or is nil if the items are URLs, and name then names the only one.
func (c *CallLog) record(e api.Ended, t *deps.Trace, calls []int32, name string, receive func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recorder == nil {
		receive()
		return
	}
	if t != nil {
		c.recorder.NoteTrace(t)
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
		c.ui.Warnf("calls ran without a trace: %s\nname the files that they read with -with PATH, and "+phrase.RemedyNoTrace,
			phrase.Escape(gap))
	}
	c.recorder.RecordCalls(calls, t, e.Started, time.Duration(e.DurationMs)*time.Millisecond)
}

// findGap says why one of the calls of a partition has no trace, if they should have one.
func findGap(t *deps.Trace, calls int) string {
	switch {
	case t == nil:
		return ""
	case t.Warning() == "" && len(t.Calls) != calls:
		return fmt.Sprintf("the worker has marked the end of %d calls instead of %d", len(t.Calls), calls)
	}
	return t.Warning()
}

// checkCalls returns an error if a request names calls that the journal does not have, or lacks those of an item.
func (c *CallLog) checkCalls(calls [][]int32, items int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	isUnknown := func(call int32) bool { return call < 0 || int(call) >= len(c.names) }
	isInvalid := func(list []int32) bool { return len(list) == 0 || slices.ContainsFunc(list, isUnknown) }
	if c.recorder != nil && (len(calls) != items || slices.ContainsFunc(calls, isInvalid)) {
		return errors.New("after resume, calls must have positions in its names for each item")
	}
	return nil
}

// Close ends the journal. No task may be running any more.
func (c *CallLog) Close() {
	if c.recorder != nil {
		c.recorder.Close()
	}
	if c.earlier != nil {
		c.earlier.Release()
	}
	if c.state != nil {
		c.state.Close()
	}
}

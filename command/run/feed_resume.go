package run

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
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/workdir"
)

// maxCopies bounds the programs that use one key at the same time.
const maxCopies = 1000

// resumeRequest lists the calls of a program that keeps their results itself. See "Resuming calls" in docs/workers.md.
type resumeRequest struct {
	Names    []byte         `json:"names"`  // each ends with NUL
	States   []byte         `json:"states"` // a callState for each
	Named    map[int][]byte `json:"named"`  // by call: the paths that its values name, in the form of Names
	Files    bool           `json:"files"`
	Outdated string         `json:"outdated"`
}

// callState says what the program has of a call.
type callState byte

const (
	noResult callState = iota
	hasResult
	hasValidResult // from before there was a journal; the program has checked it
	hasValidEdit   // likewise, and the call has edited the file that it is named after
)

// callJournal is the journal of a feed. Its methods may be called concurrently.
type callJournal struct {
	mu      sync.Mutex
	state   *statedir.Dir
	journal *journal.Journal // nil before start
	names   []string
	warned  bool // of a call without a trace
}

// open locks the state of a key. While other programs have that, it takes a further one. It returns its number.
func (c *callJournal) open(key string) (number int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != nil {
		return 0, errors.New("a key is already open")
	}
	for ; number < maxCopies; number++ {
		if c.state, err = statedir.Open("feed", key, strconv.Itoa(number)); !errors.Is(err, statedir.ErrLocked) {
			break
		}
	}
	return number, err
}

// start compares the calls with the journal. done gets a byte for each, which is 1 if it has to run, and the line that counts them.
func (c *callJournal) start(r *Runner, req *resumeRequest, done *feedEvent) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.names = splitNames(req.Names); c.state == nil || c.journal != nil || len(req.States) != len(c.names) {
		return errors.New("resume must follow open, once, and have a state for each name")
	}
	command := r.setupFlags.code(nil, slices.DeleteFunc(slices.Clone(r.resumeFlags.with), isReserved))
	command.Matched, command.Ignore, command.Outdated = r.resumeFlags.matched, r.resumeFlags.ignore, req.Outdated
	j, err := journal.Open(c.state.Path, journal.Options{Mode: journal.Resume, Command: command, Warn: r.warnLines,
		Notify: func(message string) { done.Note = output.Escape(message) }})
	if err != nil {
		return err
	}
	c.journal = j
	if err := j.Start(c.plan(r, req)); err != nil {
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

func (c *callJournal) plan(r *Runner, req *resumeRequest) journal.Plan {
	isFile := make([]bool, len(c.names))
	for i := 0; !req.Files && i < len(c.names); i++ {
		info, err := os.Stat(c.names[i])
		isFile[i] = err == nil && info.Mode().IsRegular()
	}
	return journal.Plan{Items: len(c.names), Units: len(c.names), Files: req.Files,
		Traced: r.canTrace(), OnCopies: r.uploadsFiles(), Remote: !r.uploadsFiles() && r.taskFlags.on != localName,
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

// traceRequest returns what the nodes need to trace the calls, and whether they should. c has no journal if the feed does not resume.
func (c *callJournal) traceRequest(r *Runner) (request deps.Request, traced bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.journal == nil {
		return request, r.canTrace() && r.uploadsFiles()
	}
	if !r.uploadsFiles() {
		request = c.journal.TraceRequest()
	}
	return request, r.canTrace() && !c.journal.IsUntraceable()
}

// noteReturn is that of the journal. Only the function that record gets may call it.
func (c *callJournal) noteReturn(name string) {
	if c.journal != nil {
		c.journal.NoteReturn(name)
	}
}

// record handles the end of a partition. receive moves its files into place, and reports whether it has succeeded. calls has its calls,
// or is nil if the items are URLs, and name then names the only one.
func (c *callJournal) record(r *Runner, e api.Ended, t *deps.Trace, calls []int32, name string, receive func() bool) {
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
		calls, c.names = []int32{int32(len(c.names))}, append(c.names, name)
	}
	if gap := findGap(t, len(calls)); gap != "" && !c.warned {
		c.warned = true
		r.UI.Warnf("calls ran without a trace: %s\nname the files that they read with -with PATH, and add -no-trace", output.Escape(gap))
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
func (c *callJournal) checkCalls(calls [][]int32, items int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	isUnknown := func(call int32) bool { return call < 0 || int(call) >= len(c.names) }
	isInvalid := func(list []int32) bool { return len(list) == 0 || slices.ContainsFunc(list, isUnknown) }
	if c.journal != nil && (len(calls) != items || slices.ContainsFunc(calls, isInvalid)) {
		return errors.New("after resume, calls must have positions in its names for each item")
	}
	return nil
}

// close ends the journal. No task may be running any more.
func (c *callJournal) close() {
	if c.journal != nil {
		c.journal.Close()
	}
	if c.state != nil {
		c.state.Close()
	}
}

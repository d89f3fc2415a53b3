package donefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// The events of a log. A line has one of them, and a quoted value.
const (
	beginEvent  = "begin"  // tasks may run
	runEvent    = "run"    // see File.NoteRun
	startEvent  = "start"  // the lines of a task that starts
	resultEvent = "result" // see File.Add
	endEvent    = "end"    // the user has been told all that is in doubt
)

// eventLog is the lock beside the list. It has what the next command must know if this one is killed, and is removed otherwise.
type eventLog struct {
	path    string
	file    *os.File        // nil in a dry run
	claim   *filelock.Claim // nil on a local disk, where the lock of file is enough
	earlier remains

	mu         sync.Mutex
	run        string // the last value of runEvent
	hasResults bool
	isNeeded   bool // by the next command
}

// remains is what earlier commands have left in the log.
type remains struct {
	wasKilled bool
	run       string
	started   []string
	results   [][]byte
}

func openLog(list string, readOnly bool) (_ *eventLog, err error) {
	l := &eventLog{path: filepath.Join(filepath.Dir(list), workdir.LockPrefix+filepath.Base(list))}
	if info, err := os.Lstat(l.path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%q is no regular file\nremove it", l.path)
	}
	flags := os.O_RDONLY
	if !readOnly {
		flags = os.O_RDWR | os.O_CREATE | os.O_APPEND
		_ = os.MkdirAll(filepath.Dir(list), 0o777) // it may be -o; OpenFile reports the rest
	}
	f, err := os.OpenFile(l.path, flags, 0o666)
	if readOnly && errors.Is(err, fs.ErrNotExist) {
		return l, nil
	} else if err != nil {
		return nil, err
	}
	if filelock.Try(f, filelock.Exclusive) && filelock.IsLinked(f) {
		l.earlier, err = readRemains(f)
	} else if !readOnly {
		err = errors.New("another command is using it\nwait for that one, or name another file")
	}
	if err == nil && !readOnly && netfs.Has(filepath.Dir(list)) {
		l.claim, err = statedir.Lock(l.path + ".host")
	}
	if err != nil || readOnly {
		return l, errors.Join(err, f.Close())
	}
	l.file, l.hasResults = f, len(l.earlier.results) > 0
	l.isNeeded = l.earlier.wasKilled || l.earlier.run != "" || l.hasResults
	return l, nil
}

// readRemains ignores the events that are torn.
func readRemains(f io.Reader) (r remains, _ error) {
	data, err := io.ReadAll(f)
	for line := range strings.SplitSeq(string(data), "\n") {
		event, quoted, _ := strings.Cut(line, " ")
		value, err := strconv.Unquote(quoted)
		if err != nil {
			continue
		}
		switch event {
		case beginEvent, endEvent:
			r.wasKilled, r.started = event == beginEvent, nil
		case runEvent:
			r.run = value
		case startEvent:
			r.started = append(r.started, strings.Split(strings.TrimSuffix(value, "\n"), "\n")...)
		case resultEvent:
			r.results = append(r.results, []byte(value))
		}
	}
	return r, err
}

// note appends an event. Its line end comes first, in case the previous one is torn.
func (l *eventLog) note(event, value string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.file.WriteString("\n" + event + " " + strconv.Quote(value))
	if event == runEvent && (err == nil || value == "") {
		l.run = value
	}
	l.isNeeded, l.hasResults = l.isNeeded || err == nil, l.hasResults || event == resultEvent
	return err
}

func (l *eventLog) noteDurably(event, value string) error {
	if err := errors.Join(l.note(event, value), l.file.Sync()); err != nil {
		return fmt.Errorf("-done: %w", err)
	}
	return nil
}

func (l *eventLog) end(hasSavedResults bool) {
	_ = l.note(endEvent, "") // at worst the next command warns needlessly
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isNeeded = l.run != "" || l.hasResults && !hasSavedResults
}

func (l *eventLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return
	}
	if !l.isNeeded && os.Remove(l.path) != nil { // Windows cannot remove an open file
		_ = os.Truncate(l.path, 0)
	}
	_ = l.file.Close() // what matters was synced
	if l.claim != nil {
		_ = errors.Join(os.Remove(l.claim.Name()), l.claim.Close()) // a blank one does no harm
	}
}

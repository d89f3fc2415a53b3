package localrun

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// stopPoll is how often a command looks for the file that stops it.
	stopPoll = 500 * time.Millisecond
	// progressInterval replaces writeInterval while the counts change.
	progressInterval = time.Second
)

// Writer keeps the status of this command up to date. Its methods may be called concurrently, and do nothing on nil. It ignores errors,
// because a run must not fail for the lack of its status.
type Writer struct {
	path  string
	stop  context.CancelFunc // ends loop
	ended chan struct{}

	mu   sync.Mutex
	info Info // it has no ID until the run is submitted

	writing sync.Mutex // held instead of mu while the disk is busy
}

// Start begins to keep the record in path, which [Create] has returned. It calls interrupt when another command stops this one.
func Start(path string, info Info, interrupt func()) *Writer {
	info.Host, info.PID = hostname(), os.Getpid()
	info.Dir, _ = workingDir() // the command reports it
	info.Status = sheaf.RunRunning
	info.Namespace = sheaf.DefaultNamespace
	ctx, stop := context.WithCancel(context.Background())
	w := &Writer{path: path, info: info, stop: stop, ended: make(chan struct{})}
	go w.loop(ctx, interrupt)
	return w
}

func (w *Writer) loop(ctx context.Context, interrupt func()) {
	defer close(w.ended)
	writtenAt := time.Now()
	var written sheaf.PartitionCounts
	for wait.Sleep(ctx, stopPoll) == nil {
		if _, err := os.Stat(filepath.Join(w.path, stopFile)); err == nil {
			interrupt()
		}
		interval := writeInterval
		w.update(func(info *Info) {
			if info.Partitions != written {
				interval = progressInterval
			}
		})
		if time.Since(writtenAt) >= interval {
			writtenAt, written = time.Now(), w.write().Partitions
		}
	}
}

// Submitted makes the run visible to other commands. continuation is the command that would continue it, or "".
func (w *Writer) Submitted(id sheaf.RunID, counts sheaf.PartitionCounts, continuation string) {
	w.update(func(info *Info) {
		info.ID, info.Partitions, info.Continue, info.Failures = id, counts, continuation, nil
		info.Name = string(id[:max(strings.LastIndexByte(string(id), '-'), 0)])
		info.Submitted = time.Now()
		info.EarlyStderr = StderrSize(w.path)
	})
	w.write()
}

// SetCounts sets the progress that the next status has.
func (w *Writer) SetCounts(counts sheaf.PartitionCounts) {
	w.update(func(info *Info) { info.Partitions = counts })
}

// SetWaiting sets why no task can start, or "".
func (w *Writer) SetWaiting(where string) {
	w.update(func(info *Info) { info.Waiting = where })
	w.write()
}

// AddFailure adds the description of a failure, unless the status has it or has enough.
func (w *Writer) AddFailure(text string) {
	w.update(func(info *Info) {
		if len(info.Failures) < MaxFailures && !slices.Contains(info.Failures, text) {
			info.Failures = append(info.Failures, text)
		}
	})
}

// Failure is how a command has ended that did not succeed.
type Failure struct {
	ExitCode    int
	IsCancelled bool
	Message     string
}

// Finish writes the outcome of the command, which has succeeded if failure is nil. It removes the record of one that has submitted nothing,
// unless that has the command's output.
func (w *Writer) Finish(failure *Failure) {
	if w == nil {
		return
	}
	w.stop()
	<-w.ended
	w.update(func(info *Info) {
		info.Ended = new(time.Now())
		switch {
		case failure == nil:
			info.Status = sheaf.RunSucceeded
		case failure.IsCancelled:
			info.Status, info.ExitCode = sheaf.RunCancelled, failure.ExitCode
		default:
			info.Status, info.ExitCode, info.Error = sheaf.RunFailed, failure.ExitCode, failure.Message
		}
	})
	if info := w.write(); info.ID == "" && !info.Detached {
		_ = os.RemoveAll(w.path)
	}
}

func (w *Writer) update(change func(*Info)) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.info)
}

// write writes the status of a submitted run, and returns it.
func (w *Writer) write() (info Info) {
	if w == nil {
		return info
	}
	w.writing.Lock()
	defer w.writing.Unlock()
	w.update(func(current *Info) { info = *current })
	if info.ID != "" {
		info.Updated = time.Now()
		_ = info.write(w.path)
	}
	return info
}

// RecordVariable gives the new process the directory of its record.
const RecordVariable = "SHEAF_DETACHED"

// TakeRecord returns the directory of this process's record if it was started in the background, and otherwise "". Tasks do not
// inherit the answer.
func TakeRecord() string {
	path := os.Getenv(RecordVariable)
	_ = os.Unsetenv(RecordVariable) // the name is valid
	return path
}

package journal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// FileName is the name of the journal in the state of a command.
	FileName = "journal"
	// KillSlack is how long after the last heartbeat the tasks of a killed run may have written files.
	KillSlack = time.Second
)

// History is the journal of the earlier run. It is read again whenever entries are needed, because it may have millions.
type History struct {
	Header
	file        *os.File // nil if there is none
	size        int64
	Parts       map[string]*Part
	Sets        deps.Sets
	Variables   []*Variables
	SharedFiles []*SharedFile
	listed      map[uint64]bool // hashes of the paths in sets; see IsOnlyListed
	StdoutBytes int64
	Batches     UnfinishedBatches

	replaced map[int]bool // the numbers of the held successes that others have replaced

	Finished  int // the successes that count for items of the list
	HasHeld   bool
	Ended     bool // it was not killed
	HasTraces bool
	HasPlain  bool // a success has no trace
	Unwatched bool // a task of its last run has succeeded in place without a trace
}

// Load reads the journal in a directory. After an error, it has the part before that, if it exists.
func (h *History) Load(dir string) error {
	f, err := os.Open(filepath.Join(dir, FileName))
	if err != nil {
		return err
	}
	var end int64
	complete := false // the parts follow the list, and end with one without a key
	held := heldIndex{replaced: map[int]bool{}, members: map[uint64]heldSuccess{}}
	info, err := f.Stat()
	if err == nil {
		end, h.Parts, h.Sets = netfs.ModTime(info)+int64(KillSlack), map[string]*Part{}, deps.Sets{}
		h.size, err = readEntries(f, info.Size(), func(e Entry) {
			switch e := e.(type) {
			case *Header:
				h.Header = *e
			case *Part:
				if e.Key == "" {
					complete = true
				} else {
					h.Parts[e.Key] = e
				}
			case *TaskRecord:
				h.countSuccess(e)
				held.add(e)
			case *StoredSet:
				h.Sets[e.ID] = e.Files
			case *Variables:
				h.Variables = append(h.Variables, e)
			case *SharedFile:
				h.SharedFiles = append(h.SharedFiles, e)
			case *UnfinishedBatches:
				h.Batches = *e
			case *endTime:
				end, h.Ended = int64(*e), true
			}
		})
	}
	if !complete || len(h.Runs) == 0 {
		*h = History{}
		_ = f.Close() // only read
		if err == nil {
			err = errCorrupt
		}
		return err
	}
	h.replaced, h.HasHeld, h.StdoutBytes = held.replaced, held.count > len(held.replaced), h.StdoutBytes-held.replacedStdout
	h.file, h.Runs[len(h.Runs)-1].End = f, min(end, netfs.Now())
	return err
}

func (h *History) countSuccess(s *TaskRecord) {
	h.StdoutBytes += max(s.Stdout.Size, 0)
	if !s.Void && !s.Held && !s.Failed && !s.Unlisted {
		h.Finished++
	}
	h.HasPlain = h.HasPlain || !s.Void && !s.Failed && len(s.Trace) == 0
	switch {
	case s.Failed:
	case len(s.Trace) > 0:
		h.HasTraces = true
	case len(h.Runs) > 0 && s.Run == h.LastRun().Start:
		h.Unwatched = true
	}
}

// AnySuccess reports whether f is true for a success of the journal in a directory. It reads little beyond the first such one.
func AnySuccess(dir string, f func(*TaskRecord) bool) (found bool, err error) {
	file, err := os.Open(filepath.Join(dir, FileName))
	if err != nil {
		return false, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return false, err
	}
	_, err = readEntries(file, info.Size(), func(e Entry) {
		if s, ok := e.(*TaskRecord); ok && !found && f(s) {
			found = true
			_ = file.Close() // that ends the reading
		}
	})
	if found || errors.Is(err, errCorrupt) {
		return found, nil
	}
	return false, err
}

// Exists reports whether there is a journal.
func (h *History) Exists() bool { return h.file != nil }

// Visit calls name for each item of the earlier list, and then finished for each success that is not held. Either may be nil.
func (h *History) Visit(name func(string), finished func(*TaskRecord)) {
	h.VisitAll(name, func(_ int, s *TaskRecord) {
		if finished != nil && !s.Held && !s.Failed {
			finished(s)
		}
	})
}

// VisitAll is like Visit, but includes failures and the held successes that no other has replaced. It numbers them.
func (h *History) VisitAll(name func(string), ended func(number int, s *TaskRecord)) {
	if h.file == nil {
		return
	}
	number := -1
	// This part was valid before. If it cannot be read now, the remaining items count as unfinished.
	_, _ = readEntries(h.file, h.size, func(e Entry) {
		if list, ok := e.(*Names); ok && name != nil {
			for _, n := range *list {
				name(n)
			}
		} else if s, ok := e.(*TaskRecord); ok {
			if number++; !h.replaced[number] {
				ended(number, s)
			}
		}
	})
}

// IsOnlyListed reports whether a path is gone, but a listing may have its name. It must then remain known as an output.
func (h *History) IsOnlyListed(path string) bool {
	if h.listed == nil {
		h.listed = map[uint64]bool{}
		for _, set := range h.Sets {
			for _, a := range set {
				h.listed[xxh3.HashString(a.Path)] = true
			}
		}
	}
	return h.listed[xxh3.HashString(filepath.Base(path))] && runpath.IsGone(path)
}

// Close releases the file, and empties the history.
func (h *History) Close() {
	if h.file != nil {
		_ = h.file.Close() // only read
	}
	*h = History{}
}

// LastRun returns the run that has written the journal.
func (h *History) LastRun() Period { return h.Runs[len(h.Runs)-1] }

// ChangedDuringRun reports whether a file was last written while tasks of this command ran in place. Some programs set the modification
// time of their output, and chmod sets the change time.
func (h *History) ChangedDuringRun(path string) bool {
	info, err := netfs.Stat(path)
	if err != nil {
		return false
	}
	info = stamp.Contents().Observe(path, info, deps.View{Peek: true})
	changed := deps.ChangeTime(info)
	return slices.ContainsFunc(h.Runs, func(p Period) bool {
		return p.MayHaveWritten(changed) || p.MayHaveWritten(netfs.ModTime(info))
	})
}

// Has reports whether a time is in the period.
func (p Period) Has(t int64) bool { return p.Start < t && t <= p.End }

// MayHaveWritten reports whether a change at a time may be that of a task. On copies, all changes of tasks are recorded.
func (p Period) MayHaveWritten(t int64) bool { return p.Has(t) && !p.OnCopies }

// AnyHas reports whether a time is in one of some periods.
func AnyHas(periods []Period, t int64) bool {
	return slices.ContainsFunc(periods, func(p Period) bool { return p.Has(t) })
}

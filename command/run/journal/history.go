package journal

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
)

// history is the journal of the earlier run. It is read again whenever entries are needed, because it may have millions.
type history struct {
	header
	file        *os.File // nil if there is none
	size        int64
	parts       map[string]*part
	sets        deps.Sets
	listed      map[uint64]bool // hashes of the paths in sets; see isOnlyListed
	stdoutBytes int64
	batches     unfinishedBatches

	ended     bool // it was not killed
	hasTraces bool
	unwatched bool // a task of its last run has succeeded in place without a trace
}

func (h *history) load(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	var end int64
	complete := false // the parts follow the list, and end with one without a key
	info, err := f.Stat()
	if err == nil {
		end, h.parts, h.sets = info.ModTime().Add(killSlack).UnixNano(), map[string]*part{}, deps.Sets{}
		h.size, err = readEntries(f, info.Size(), func(e entry) {
			switch e := e.(type) {
			case *header:
				h.header = *e
			case *part:
				if e.Key == "" {
					complete = true
				} else {
					h.parts[e.Key] = e
				}
			case *success:
				h.countSuccess(e)
			case *storedSet:
				h.sets[e.ID] = e.Files
			case *unfinishedBatches:
				h.batches = *e
			case *endTime:
				end, h.ended = int64(*e), true
			}
		})
	}
	if !complete || len(h.Runs) == 0 {
		*h = history{}
		_ = f.Close() // only read
		if err == nil {
			err = errCorrupt
		}
		return err
	}
	h.file, h.Runs[len(h.Runs)-1].End = f, min(end, time.Now().UnixNano())
	return err
}

func (h *history) countSuccess(s *success) {
	h.stdoutBytes += max(s.Stdout.Size, 0)
	switch {
	case len(s.Trace) > 0:
		h.hasTraces = true
	case len(h.Runs) > 0 && s.Run == h.lastRun().Start:
		h.unwatched = true
	}
}

func (h *history) exists() bool { return h.file != nil }

// visit calls name for each item of the earlier list, and then finished for each success. Either may be nil.
func (h *history) visit(name func(string), finished func(*success)) {
	if h.file == nil {
		return
	}
	// This part was valid before. If it cannot be read now, the remaining items count as unfinished.
	_, _ = readEntries(h.file, h.size, func(e entry) {
		if list, ok := e.(*names); ok && name != nil {
			for _, n := range *list {
				name(n)
			}
		} else if s, ok := e.(*success); ok && finished != nil {
			finished(s)
		}
	})
}

// visitSuccesses is like visit, and numbers the successes.
func (h *history) visitSuccesses(visit func(number int, s *success)) {
	number := -1
	h.visit(nil, func(s *success) {
		number++
		visit(number, s)
	})
}

// isOnlyListed reports whether a path is gone, but a listing may have its name. It must then remain known as an output.
func (h *history) isOnlyListed(path string) bool {
	if h.listed == nil {
		h.listed = map[uint64]bool{}
		for _, set := range h.sets {
			for _, a := range set {
				h.listed[xxh3.HashString(a.Path)] = true
			}
		}
	}
	return h.listed[xxh3.HashString(filepath.Base(path))] && isGone(path)
}

func (h *history) close() {
	if h.file != nil {
		_ = h.file.Close() // only read
	}
	*h = history{}
}

func (h *history) lastRun() period { return h.Runs[len(h.Runs)-1] }

// changedDuringRun reports whether a file was last written while tasks of this command ran in place. Some programs set the modification
// time of their output, and chmod sets the change time.
func (h *history) changedDuringRun(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	changed := changeTime(info)
	return slices.ContainsFunc(h.Runs, func(p period) bool {
		return p.mayHaveWritten(changed) || p.mayHaveWritten(info.ModTime().UnixNano())
	})
}

func (p period) has(t int64) bool { return p.Start < t && t <= p.End }

// mayHaveWritten reports whether a change at a time may be that of a task. On copies, all changes of tasks are recorded.
func (p period) mayHaveWritten(t int64) bool { return p.has(t) && !p.OnCopies }

func anyHas(periods []period, t int64) bool {
	return slices.ContainsFunc(periods, func(p period) bool { return p.has(t) })
}

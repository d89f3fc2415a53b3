package journal

import (
	"io"
	"os"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/deps"
)

// Result describes a task that has succeeded.
type Result struct {
	Units     []int32
	Outputs   []string              // the names of its files below Command.OutDir
	Stdout    func(io.Writer) error // may be nil
	Edited    bool                  // it has changed its item before this run
	Continued bool                  // it has started from a checkpoint
	Trace     *deps.Trace           // nil or with a Gap if it has none. NoteTrace must have seen it
	Started   time.Time
	Duration  time.Duration
}

// Record notes a success. If the journal cannot be written, the run continues with a warning. A task that ran on copies is not recorded if
// the user has changed its files meanwhile.
func (j *Journal) Record(r Result) {
	if j.file == nil {
		return
	}
	traced := r.Trace != nil && r.Trace.Gap == ""
	trace := j.localTrace(r.Trace, r.Outputs)
	s := success{Signature: j.signature(int(r.Units[0])), Outputs: r.Outputs, Written: j.stampOutputs(r.Outputs, stamp{}),
		Continued: r.Continued, Run: j.started}
	if len(r.Outputs) > 1 {
		s.Versions = j.outputVersions(&s)
	}
	for _, unit := range r.Units {
		for i, end := j.plan.Range(int(unit)); i < end; i++ {
			files := j.statItem(i)
			m := member{Name: j.plan.Name(i), Repeat: j.repeats[int32(i)], Modes: files.modes}
			m.Modified = r.Edited || j.plan.isFile(i) && (j.hasChanged(&files, r.Outputs) || files.stamp.Visible == 0 && isGone(m.Name))
			if trace != nil && j.plan.isFile(i) {
				written, isKnown := j.cutItem(trace, m.Name)
				if isKnown && !j.plan.OnCopies {
					m.Modified = written
				}
			}
			overtaken := false
			if !traced || r.Continued {
				m.Named, overtaken = j.stampNamed(i)
			}
			if overtaken || j.hasUserChange(files.files) {
				return
			}
			m.Emptied, m.Stamp = m.Modified && isEmpty(m.Name) && (traced || j.wasWritten(m.Name)), files.read(stamp{}, m.Modified)
			s.Members = append(s.Members, m)
		}
	}
	if trace != nil {
		s.Trace = trace.Encode()
		j.traces.truncations.Add(trace, r.Started, r.Duration)
	}
	if r.Stdout != nil {
		s.Stdout = j.stdout.add(r.Stdout)
	}
	j.seeksProducts = j.seeksProducts || trace == nil
	j.addOutputs(r.Outputs)
	j.noteReplaced(&s)
	j.watchFiles(false)
	j.append(&s)
}

// RecordCalls records each unit of a worker's request as a task of its own. t is the trace of the request, or nil.
func (j *Journal) RecordCalls(units []int32, t *deps.Trace, started time.Time, duration time.Duration) {
	if len(units) > 1 { // only their traces say which of them has written a file
		j.traces.returning = nil
	}
	duration /= time.Duration(len(units))
	for i := range units {
		r := Result{Units: units[i : i+1], Started: started.Add(time.Duration(i) * duration), Duration: duration}
		if t != nil && len(t.Calls) == len(units) {
			r.Trace = t.Calls[i]
		}
		j.Record(r)
	}
}

// statItem returns the present files of an item.
func (j *Journal) statItem(item int) fileSet {
	if j.plan.Remote {
		for _, path := range j.plan.Paths(item) {
			deps.Refresh(path)
		}
	}
	return statFiles(j.plan.Paths(item), j.plan.Files)
}

// hasChanged reports whether files have changed during this run. It does not count that one has become an output by a hard link.
func (j *Journal) hasChanged(files *fileSet, outputs []string) bool {
	if files.changed <= j.started {
		return false
	}
	linked := map[uint64]bool{}
	for _, name := range outputs {
		path := j.paths.outputPath(name)
		if info, err := os.Lstat(path); err == nil && info.ModTime().UnixNano() <= j.started {
			number, changed := deps.InodeState(info)
			linked[mix(number, uint64(changed))] = !j.paths.isItem(path)
		}
	}
	return slices.ContainsFunc(files.files, func(f setFile) bool { return f.changed > j.started && !linked[f.inode] })
}

// wasWritten reports whether the content of a file has changed during this run, and not only its attributes.
func (j *Journal) wasWritten(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.ModTime().UnixNano() > j.started
}

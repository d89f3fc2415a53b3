package deps

import (
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
)

// maxCachedStamps bounds the memory for inputs that some tasks share, but that are in no set.
const maxCachedStamps = 1 << 16

// Cause says how a path differs.
type Cause uint8

// The causes.
const (
	Modified Cause = iota + 1
	Gone
	Appeared
	OtherProgram // PATH finds another program of its name
	Rewritten    // it is an output of a task that runs again
	Incomplete   // a set of the trace is lost; there is no path
)

// Difference is the reason why a task has to run again. The zero value is none.
type Difference struct {
	Path  string
	Cause Cause
}

func (d Difference) String() string {
	switch d.Cause {
	case Modified:
		return fmt.Sprintf("%q changed", d.Path)
	case Gone:
		return fmt.Sprintf("%q is gone", d.Path)
	case Appeared:
		return fmt.Sprintf("%q is new", d.Path)
	case OtherProgram:
		return fmt.Sprintf("PATH no longer finds %q", d.Path)
	case Rewritten:
		return fmt.Sprintf("%q is written again", d.Path)
	case Incomplete:
		return "a part of a trace is lost"
	}
	return ""
}

// Task is a task that has succeeded.
type Task struct {
	Number int      // as in Writers.Add
	Trace  *Trace   // nil if it has none
	Items  []string // in the form of Access.Path
	// Pinned says that it is not repeated for a difference, because it has changed its item or is no part of the next run.
	Pinned bool
	// Held says that it was due to run again, so that its outputs may be half rewritten.
	Held bool
	// Returned says that runs without its items have followed it.
	Returned bool
	// Repeats reports whether it runs again for a reason outside its trace. It is called only where that matters.
	Repeats func() bool
}

// Run is the record of the tasks of a command.
type Run struct {
	Tasks   iter.Seq[Task] // it may be iterated twice
	Sets    Sets
	Writers *Writers // of all those tasks
	Scope   *Scope
	// Accept leaves only the differences that new stamps would not mend: outputs that are gone, or will be written again.
	Accept bool
	// Contents are those of the Files, or nil. If they are portable, the directory may be a clone without the untracked files.
	Contents *Contents
	// Inline has texts that may be Python code of all tasks, although their traces lack them.
	Inline []string
	// IsItem reports whether a path is or was an item.
	IsItem func(path string) bool
	// IsOutput reports whether a task without a trace is known to have written a path.
	IsOutput func(path string) bool
}

// Verdict is the result of [Check].
type Verdict struct {
	// Differences has the first difference of each task that has one, by its number.
	Differences map[int]Difference
	// MissingShared has the shared files that are gone, and to which tasks without a difference have contributed.
	MissingShared []string
	// MissingParts has those of them that some task has not simply overwritten.
	MissingParts []string
}

// Check compares the record of a run with the present files. It reads the user's Python code itself.
func Check(run Run, files Files) Verdict {
	c := newChecker(run, files)
	differences, shared, hasParts := map[int]Difference{}, map[string][]int{}, map[string]bool{}
	var repeated []int
	for task := range run.Tasks {
		if task.Trace == nil {
			continue
		}
		if d := c.compare(task); d.Cause != 0 {
			differences[task.Number] = d
			if !task.Pinned {
				repeated = append(repeated, task.Number)
			}
			continue
		}
		for _, a := range task.Trace.Accesses {
			if a.IsWritten() && c.isMissingShared(a) && !task.Repeats() {
				shared[a.Path] = append(shared[a.Path], task.Number)
				hasParts[a.Path] = hasParts[a.Path] || !a.IsFromNothing()
			}
		}
	}
	c.propagate(repeated, differences)
	maps.DeleteFunc(shared, func(_ string, tasks []int) bool {
		return !slices.ContainsFunc(tasks, func(task int) bool { return differences[task].Cause == 0 })
	})
	missing := slices.Sorted(maps.Keys(shared))
	return Verdict{differences, missing, slices.DeleteFunc(slices.Clone(missing), func(path string) bool { return !hasParts[path] })}
}

// Explain returns the inputs that one task of a run has opened, without the system's many files, and all its differences.
func Explain(run Run, files Files, task Task) (inputs []string, differences []Difference) {
	c := newChecker(run, files)
	for a := range task.Trace.All(run.Sets) {
		role := c.findRole(task, a, c.Writers.find(a.Path))
		isListed := a.Use&(Opened|Executed) != 0 && (a.Use&Executed != 0 || !run.Scope.isSystem(a.Path) || run.Scope.Counts(a.Path, 0))
		if isListed && a.Stamp.Kind.IsFile() && (role == InputRole || role == OutputRole && !a.IsWritten()) {
			inputs = append(inputs, a.Path)
		}
		differences = append(differences, c.compareAccesses(task, []Access{a}))
	}
	for _, l := range task.Trace.Listings {
		differences = append(differences, c.compareListing(task, l))
	}
	return inputs, slices.DeleteFunc(differences, func(d Difference) bool { return d.Cause == 0 })
}

func newChecker(run Run, files Files) *checker {
	return &checker{Run: run, files: files, stamps: map[stampKey]Stamp{}, programs: map[string]string{}, sets: map[SetID]*setState{},
		listings: map[listingKey]*listingChanges{}, names: map[string][]Access{}, readers: map[int][]reader{},
		openedItems: map[listingKey][]string{}, python: NewPythonCode(run.Scope, run.Inline)}
}

// checker compares each shared set and each listing once.
type checker struct {
	Run
	files    Files
	python   *PythonCode
	stamps   map[stampKey]Stamp
	programs map[string]string
	sets     map[SetID]*setState
	listings map[listingKey]*listingChanges
	names    map[string][]Access
	readers  map[int][]reader // by the task that has written what they read

	openedItems map[listingKey][]string // by a directory and a set of inputs
}

// stampKey has the Kind of a recorded stamp, which selects the method.
type stampKey struct {
	path    string
	kind    Kind
	version uint64 // of a KeyedFile, which the result may have
}

// reader is a task that has read an output of another.
type reader struct {
	task   int
	path   string
	pinned bool
}

// setState has the inputs of a set that need a decision for each task. Mostly there are none.
type setState struct {
	difference Difference // of a path that no task has written
	outputs    []Access
}

func (c *checker) compare(task Task) Difference {
	for _, id := range task.Trace.Shared {
		set := c.compareSet(id)
		if set.difference.Cause != 0 {
			return set.difference
		}
		if d := c.compareAccesses(task, set.outputs); d.Cause != 0 {
			return d
		}
	}
	if d := c.compareAccesses(task, task.Trace.Accesses); d.Cause != 0 {
		return d
	}
	for _, l := range task.Trace.Listings {
		if d := c.compareListing(task, l); d.Cause != 0 {
			return d
		}
	}
	return Difference{}
}

func (c *checker) compareSet(id SetID) *setState {
	if state := c.sets[id]; state != nil {
		return state
	}
	state := &setState{}
	c.sets[id] = state
	inputs, known := c.Sets[id]
	if !known {
		state.difference.Cause = Incomplete
	}
	for _, a := range inputs {
		if c.Writers.Has(a.Path) {
			state.outputs = append(state.outputs, a)
		} else if !c.Accept && FindRole(a, Unchanged, c.Scope) == InputRole {
			if state.difference = c.compareAccess(a); state.difference.Cause != 0 {
				break
			}
		}
	}
	return state
}

func (c *checker) compareAccesses(task Task, list []Access) Difference {
	for _, a := range list {
		w := c.Writers.find(a.Path)
		role := c.findRole(task, a, w)
		isOwn := role != InputRole && a.change() != Unchanged
		wasCommitted := !isOwn && w.change == ChangedByOne && int(w.task) == task.Number // since the task saw it
		if role != InputRole && role != OutputRole || wasCommitted {
			continue
		}
		if !c.Accept || isOwn {
			if d := c.compareAccess(a); d.Cause != 0 && (!c.Accept || task.Held || d.Cause == Gone) {
				return d
			}
			if isOwn && c.Contents.HasOtherMode(a.Path) { // the stamp of an output has no permissions
				return Difference{Path: a.Path, Cause: Modified}
			}
		}
		switch {
		case isOwn, a.Stamp.Kind == Absent, a.Stamp.Kind == Dir:
		case role == OutputRole:
			c.readers[int(w.task)] = append(c.readers[int(w.task)], reader{task.Number, a.Path, task.Pinned})
		case task.Held && w.due && !c.Scope.IsHidden(a.Path):
			return Difference{Path: a.Path, Cause: Rewritten}
		}
	}
	return Difference{}
}

// findRole is [FindRole] with the exceptions that depend on a task, or on how the other tasks have written a path.
func (c *checker) findRole(task Task, a Access, w writer) Role {
	role := FindRole(a, w.change, c.Scope)
	switch {
	case role == TemporaryRole && (task.Held || task.Returned) && a.IsWritten() && a.Stamp.Kind != Absent:
		return FindRole(a, Unchanged, c.Scope) // a later attempt has removed its output
	case role == SharedRole && !c.Scope.IsHidden(a.Path) && w.isInputOf(a):
		return InputRole
	}
	return role
}

func (c *checker) compareAccess(a Access) Difference {
	d := Difference{Path: a.Path}
	switch now := c.stamp(a); {
	case now.Equal(a.Stamp), c.Scope.SkipsSystemPrograms && !c.Scope.Counts(a.Path, a.Use&^Executed):
		if a.Use&InPath == 0 || c.lookPath(path.Base(a.Path)) == a.Path {
			return Difference{}
		}
		d.Cause = OtherProgram
	case now.Kind == Absent && a.Use&Optional != 0:
		return Difference{}
	case now.Kind == Absent:
		d.Cause = Gone
	case a.Stamp.Kind != Absent:
		d.Cause = Modified
	case c.Scope.omits(a.Path, now):
		return Difference{}
	default:
		d.Cause = Appeared
	}
	return d
}

func (c *checker) stamp(a Access) Stamp {
	if !a.Stamp.Kind.IsFile() { // any file differs, so it need not be read
		a.Stamp = Stamp{Kind: UnreadFile}
	}
	key := stampKey{path: a.Path, kind: a.Stamp.Kind}
	if a.Stamp.Kind == KeyedFile {
		key.version = a.Stamp.Version
	}
	now, known := c.stamps[key]
	if known {
		return now
	}
	if len(c.stamps) == maxCachedStamps {
		clear(c.stamps)
	}
	now = c.files.Stamp(a.Path, a.Stamp)
	c.stamps[key] = now
	return now
}

func (c *checker) lookPath(name string) string {
	found, known := c.programs[name]
	if !known {
		found = c.files.LookPath(name)
		c.programs[name] = found
	}
	return found
}

func (c *checker) isMissingShared(a Access) bool {
	if c.Writers.find(a.Path).change != ChangedByMany || a.Stamp.Kind == Absent || a.Stamp.Kind == Dir || a.Stamp.isEmpty() {
		return false
	}
	return c.Scope.IsWorthWarning(a.Path) && a.Stamp.Kind != Special && c.stamp(Access{Path: a.Path}).Kind == Absent
}

// propagate adds a difference for each task that has read an output of one that runs again.
func (c *checker) propagate(repeated []int, differences map[int]Difference) {
	if len(c.readers) == 0 {
		return
	}
	for task := range c.Tasks {
		if len(c.readers[task.Number]) > 0 && task.Repeats() {
			repeated = append(repeated, task.Number)
		}
	}
	for ; len(repeated) > 0; repeated = repeated[1:] {
		for _, r := range c.readers[repeated[0]] {
			if differences[r.task].Cause != 0 {
				continue
			}
			differences[r.task] = Difference{Path: r.path, Cause: Rewritten}
			if !r.pinned {
				repeated = append(repeated, r.task)
			}
		}
	}
}

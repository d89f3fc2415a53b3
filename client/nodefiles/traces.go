package nodefiles

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// lockedOut begins the gap that 0.10.0 has stored for every task under Landlock, whose driver kept the tracer out. Such a task can be
// traced now, so its output is not left to an estimate. Only rarely did the system itself cause that gap, which has other words now.
const lockedOut = "the system does not allow ptrace"

// Traces collects the traces of the runs of a job. Most are equal, and are kept once. The zero value is empty.
type Traces struct {
	// SetAside, if it is set, may take a trace that another machine must compare. It reports whether it has.
	SetAside func(host string, encoded []byte) bool

	// WasLockedOut is set by Add if a task should have had a trace.
	WasLockedOut bool

	list    []*deps.Trace
	seen    map[uint64]bool // the results of Add, by the hash of its argument
	sets    deps.Sets
	writers deps.Writers
}

// Add adds the encoded trace of a task that has succeeded, and reports whether it has a complete one.
func (t *Traces) Add(encoded []byte) (traced bool) {
	key := xxh3.Hash(encoded)
	if traced, known := t.seen[key]; known {
		return traced
	}
	if t.seen == nil {
		t.seen, t.sets = map[uint64]bool{}, deps.Sets{}
	}
	trace, err := deps.Decode(encoded)
	traced = err == nil && trace.Gap == ""
	t.seen[key] = traced
	if err != nil {
		return false
	}
	t.WasLockedOut = t.WasLockedOut || strings.HasPrefix(trace.Gap, lockedOut)
	isSetAside := t.SetAside != nil && t.SetAside(trace.Host, encoded)
	if !isSetAside {
		maps.Copy(t.sets, trace.Sets)
		t.writers.Add(len(t.list), trace, nil)
		t.list = append(t.list, trace)
	}
	return traced
}

// Check returns the first difference between the traces and the present files of a task, or the zero value.
func (t *Traces) Check(task Task, clientDir string, byTime bool) (first deps.Difference, err error) {
	netfs.ForgetMounts()
	never := func(string) bool { return false }
	run := deps.Run{Tasks: t.tasks, Sets: t.sets, Writers: &t.writers, Scope: task.Scope(clientDir), IsItem: never, IsOutput: never,
		Inline: task.args()}
	for _, f := range task.Files {
		if path.Ext(f.Path) == ".py" {
			run.Inline = append(run.Inline, string(f.Data))
		}
	}
	files := visibleFiles{Disk: deps.Disk{Path: task.SearchPath(), ByTime: byTime}, resolver: deps.NewResolver(""),
		hidden: task.hidden(clientDir), former: task.Sources.FormerDirs}
	err = task.Sources.AsUser(func() error {
		if differences := deps.Check(run, files).Differences; len(differences) > 0 {
			first = differences[slices.Min(slices.Collect(maps.Keys(differences)))]
		}
		return nil
	})
	return first, err
}

func (t *Traces) tasks(yield func(deps.Task) bool) {
	for i, trace := range t.list {
		if !yield(deps.Task{Number: i, Trace: trace, Repeats: func() bool { return false }}) {
			return
		}
	}
}

// visibleFiles leaves out what is hidden from tasks. A link that has replaced a directory of a trace may lead there.
type visibleFiles struct {
	deps.Disk
	resolver *deps.Resolver
	hidden   []string // without links
	former   []string // paths of the project, at which tasks would no longer look
}

func (v visibleFiles) Stamp(name string, known deps.Stamp) deps.Stamp {
	if deps.LongestAbove(name, v.former) > 0 {
		return deps.Stamp{Kind: deps.Unknown}
	}
	if v.isHidden(path.Dir(name), path.Base(name)) {
		return deps.Stamp{}
	}
	return v.Disk.Stamp(name, known)
}

func (v visibleFiles) Listing(dir string) []deps.Access {
	if v.isHidden(dir, "") {
		return nil
	}
	return v.Disk.Listing(dir)
}

func (v visibleFiles) isHidden(dir, base string) bool {
	return slices.ContainsFunc(v.hidden, func(hidden string) bool {
		return subpath.Within(path.Join(v.resolver.ResolveDir(dir), base), hidden)
	})
}

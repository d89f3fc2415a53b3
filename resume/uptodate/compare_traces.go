package uptodate

import (
	"path/filepath"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// checkTraces compares the traces of the earlier run with the present files.
func (c *comparer) checkTraces() deps.Verdict {
	if c.earlier.opts.Mode == All || !c.earlier.history.HasTraces {
		return deps.Verdict{}
	}
	return deps.Check(c.describeRun())
}

// describeRun returns the record of the earlier run, and the files to compare it with.
func (c *comparer) describeRun() (deps.Run, deps.Files) {
	e, scope := c.earlier, c.run.paths.Scope
	items := sync.OnceValue(c.resolvedItems)
	tasks := func(yield func(deps.Task) bool) {
		more := true
		e.visitTasks(nil, func(number int, s *journal.TaskRecord) {
			if more && !s.Void {
				more = yield(c.describeTask(number, s))
			}
		})
	}
	disk := c.run.disk()
	return deps.Run{
		Tasks: tasks, Sets: e.history.Sets, Writers: e.writers, Scope: scope, Accept: e.opts.Accept, Contents: disk.Contents,
		Inline:   e.opts.Command.Args,
		IsItem:   func(name string) bool { return items()[xxh3.HashString(name)] },
		IsOutput: e.fallback.Origins.IsUntracedOutput,
	}, disk
}

// resolvedItems returns hashes of the paths of the present and the earlier items.
func (c *comparer) resolvedItems() map[uint64]bool {
	items := map[uint64]bool{}
	add := func(name string) {
		for _, path := range c.itemPaths(name) {
			items[xxh3.HashString(path)] = true
		}
	}
	for i := range c.run.plan.Items {
		add(c.run.plan.Name(i))
	}
	c.earlier.history.Visit(add, func(s *journal.TaskRecord) {
		for _, m := range s.Members {
			add(m.Name)
		}
	})
	return items
}

// itemPaths returns the paths that an item or its values may be, in the form of traces.
func (c *comparer) itemPaths(name string) (paths []string) {
	for value := range strings.SplitSeq(name, "\x00") {
		if value == "" || c.run.plan.Objects {
			continue
		}
		mayBePath := c.run.plan.Files || filepath.Base(value) == value || !runpath.IsGone(filepath.Dir(value))
		if mayBePath {
			paths = append(paths, c.run.paths.Resolve(value))
		}
	}
	return paths
}

func (c *comparer) describeTask(number int, s *journal.TaskRecord) deps.Task {
	listed := s.AnyMember(func(m *journal.Member) bool { return c.list.find(m.Name, m.Repeat) >= 0 })
	if s.Failed {
		return deps.Task{Number: number, Pinned: true, Repeats: func() bool { return listed }}
	}
	if !listed {
		isEditedRow := c.run.plan.hasRows() && !c.run.plan.Sweep && !s.Unlisted && !s.AnyMember(c.run.plan.lacksCombination)
		return deps.Task{Number: number, Pinned: true, Repeats: func() bool { return isEditedRow }}
	}
	task := deps.Task{
		Number:   number,
		Held:     s.Held,
		Pinned:   s.ConsumedItems() || s.IsPinned(),
		Returned: s.Unlisted,
		Repeats:  func() bool { return c.wouldRepeat(s) },
		Trace:    s.DecodeTrace(),
	}
	if task.Trace != nil && len(task.Trace.Listings) > 0 {
		for _, m := range s.Members {
			task.Items = append(task.Items, c.itemPaths(m.Name)...)
		}
	}
	return task
}

// wouldRepeat reports whether a listed success runs again for a reason outside its trace.
func (c *comparer) wouldRepeat(s *journal.TaskRecord) bool {
	t, plan := s.DecodeTrace(), c.run.plan
	switch {
	case s.ConsumedItems(), c.run.opts.Mode == OnlyFailed:
		return false
	case s.IsPinned():
	case c.compareCommand(s, t) != "", c.revalidateOutputs(s) != "", c.lost.find(s, t) != "":
		return true
	}
	return s.AnyMember(func(m *journal.Member) bool {
		item := c.list.find(m.Name, m.Repeat)
		if item < 0 || plan.isLost(item, s) || c.revalidateMember(s, t, m, item) != "" {
			return true
		}
		return !plan.Batches && plan.hasOtherLine(item, s)
	})
}

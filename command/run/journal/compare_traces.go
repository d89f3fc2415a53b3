package journal

import (
	"path/filepath"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
)

// checkTraces compares the traces of the earlier run with the present files.
func (c *comparer) checkTraces() deps.Verdict {
	e, scope := c.earlier, c.run.paths.scope
	if e.opts.Mode == All || !e.history.hasTraces {
		return deps.Verdict{}
	}
	items := sync.OnceValue(c.resolvedItems)
	tasks := func(yield func(deps.Task) bool) {
		more := true
		e.history.visitSuccesses(func(number int, s *success) {
			if more && !s.Void {
				more = yield(c.describeTask(number, s))
			}
		})
	}
	disk := c.run.disk()
	disk.Uncached = disk.Uncached && deps.IsOnNetwork(scope.Dir)
	return deps.Check(deps.Run{
		Tasks: tasks, Sets: e.history.sets, Writers: e.writers, Scope: scope,
		IsItem:   func(name string) bool { return items()[xxh3.HashString(name)] },
		IsOutput: e.origins.isUntracedOutput,
	}, disk)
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
	c.earlier.history.visit(add, func(s *success) {
		for _, m := range s.Members {
			add(m.Name)
		}
	})
	return items
}

// itemPaths returns the paths that an item or its values may be, in the form of traces.
func (c *comparer) itemPaths(name string) (paths []string) {
	for value := range strings.SplitSeq(name, "\x00") {
		if value == "" {
			continue
		}
		mayBePath := c.run.plan.Files || filepath.Base(value) == value || !isGone(filepath.Dir(value))
		if mayBePath {
			paths = append(paths, c.run.paths.Resolve(value))
		}
	}
	return paths
}

func (c *comparer) describeTask(number int, s *success) deps.Task {
	listed := s.anyMember(func(m *member) bool { return c.list.find(m.Name, m.Repeat) >= 0 })
	if !listed {
		isEditedRow := !c.run.plan.Files && !c.run.plan.Sweep && !s.Unlisted
		return deps.Task{Number: number, Pinned: true, Repeats: func() bool { return isEditedRow }}
	}
	task := deps.Task{
		Number:  number,
		Pinned:  s.consumedItems() || s.editedInPlace(),
		Repeats: func() bool { return c.wouldRepeat(s) },
		Trace:   s.trace(),
	}
	if task.Trace != nil && len(task.Trace.Listings) > 0 {
		for _, m := range s.Members {
			task.Items = append(task.Items, c.itemPaths(m.Name)...)
		}
	}
	return task
}

// wouldRepeat reports whether a listed success runs again for a reason outside its trace.
func (c *comparer) wouldRepeat(s *success) bool {
	t, plan := s.trace(), c.run.plan
	switch {
	case s.consumedItems(), c.run.opts.Mode == OnlyFailed:
		return false
	case c.compareCommand(s, t) != "" && !s.editedInPlace():
		return true
	case c.revalidateOutputs(s) != "":
		return true
	}
	return s.anyMember(func(m *member) bool {
		item := c.list.find(m.Name, m.Repeat)
		if item < 0 || plan.isLost(item) || c.revalidateMember(s, t, m, item) != "" {
			return true
		}
		return !plan.Batches && plan.hasOtherLine(item, s)
	})
}

package cgroup

import (
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// oomInterval is how often a group is checked for processes that were killed for memory. A task then has as long to exit by itself.
const oomInterval = 2 * time.Second

// WatchOOM calls kill if the group at a path has had more than some OOM kills. The kernel kills only one process, for which the others may
// wait forever, and the task fails in any case. kill is not called once stop has returned.
func (t *Tree) WatchOOM(path string, before int64, kill func()) (stop func()) {
	var mu sync.Mutex
	var timer *time.Timer
	var wasHit, isStopped bool
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(oomInterval, func() {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case isStopped:
		case wasHit:
			kill()
		default:
			wasHit = t.oomKills(path) > before
			timer.Reset(oomInterval)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		isStopped = true
		timer.Stop()
	}
}

// WatchOOM is [Tree.WatchOOM] for the kills since some events.
func (g *Group) WatchOOM(before Events, kill func()) (stop func()) {
	return g.tree.WatchOOM(g.path, before.OOMKills, kill)
}

func (t *Tree) oomKills(path string) int64 {
	file := "memory.oom_control"
	if t.v2 {
		file = "memory.events"
	}
	events, _ := readAll(filepath.Join(t.mounts["memory"], path, file)) // a group that is gone has none
	for line := range strings.Lines(string(events)) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "oom_kill "); ok {
			kills, _ := strconv.ParseInt(value, 10, 64) // the kernel writes numbers
			return kills
		}
	}
	return 0
}

package cgroup

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// Sample returns whether a thread of the group at a path is runnable, and the group's memory without cached files. A group that is gone
// has neither.
func (t *Tree) Sample(path string) (busy bool, memory int64) {
	dir, threadsFile, anonymous := filepath.Join(t.mounts["memory"], path), "tasks", "rss"
	if t.v2 {
		threadsFile, anonymous = "cgroup.threads", "anon"
	}
	threads, _ := readAll(filepath.Join(dir, threadsFile))
	stat, _ := readAll(filepath.Join(dir, "memory.stat"))
	for line := range strings.Lines(string(stat)) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); name == anonymous || name == "shmem" {
			bytes, _ := strconv.ParseInt(value, 10, 64) // the kernel writes numbers
			memory += bytes
		}
	}
	return slices.ContainsFunc(strings.Fields(string(threads)), proctree.IsRunnable), memory
}

// Sample is [Tree.Sample], without the memory that counts against no limit. Any goroutine may call it, also after Close.
func (g *Group) Sample() (busy bool, memory int64) {
	busy, memory = g.tree.Sample(g.path)
	return busy, max(memory-g.base, 0)
}

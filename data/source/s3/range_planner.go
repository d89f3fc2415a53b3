package s3

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	// maxPagesAhead is the maximum number of pages that are requested or in memory before their turn: some 10 MB.
	maxPagesAhead = 64
	// maxUndividedPages is how many pages a range may have before it is divided: dividing costs a request for each level.
	maxUndividedPages = 2
	// maxLevels is the maximum number of directory levels at which a range is divided at once.
	maxLevels = 3
	// targetRangeKeys is the number of objects that a range of several directories is meant to have. It is less than a page
	// holds, since directories differ in size.
	targetRangeKeys = pageKeys * 3 / 4
)

// errNoStartAfter marks services that ignore start-after.
var errNoStartAfter = errors.New("the service ignores start-after")

// keyRange is a range of keys: those that begin with prefix, from the key from on and before the key until. Empty
// bounds mean none.
type keyRange struct {
	prefix, from, until string

	after     string      // a key before from with nothing, or next to nothing, between them; the service lists the keys after it
	delimited bool        // the request has a delimiter, which groups the keys below each directory of prefix
	pages     int         // pages that were listed before this one without dividing the range
	dirs      int         // number of directories in a range that is a part of a level; 0 for another
	level     *levelStats // of such a range
}

// levelStats describes the directories of one parent.
type levelStats struct{ keys float64 } // objects of a directory, on average

// observe updates the average with a range of the level.
func (l *levelStats) observe(keys, dirs int) { l.keys = (l.keys + float64(keys)/float64(dirs)) / 2 }

// rangeTask is a key range and its state. The directories of an unexpanded task have been found, but not divided into ranges yet.
type rangeTask struct {
	keyRange
	state      taskState
	page       []objectInfo // of a ready task
	err        error        // of a ready task
	unexpanded []objectInfo // objects and groups
}

type taskState int

const (
	stateWaiting taskState = iota
	stateRequested
	stateReady
	stateUnexpanded
)

// rangePlanner divides a listing into ranges that can be requested at the same time. Its tasks are in the order of their keys
// and do not overlap, so their pages give the same listing as one request after another, whatever the ranges are. It
// finds the ranges with requests that group the keys of each directory: small directories share a range, and large ones
// are divided again.
type rangePlanner struct {
	tasks      []*rangeTask
	targetKeys float64                                // objects that a range of several directories is meant to have
	excluded   func(key string) (dir string, ok bool) // returns the highest excluded directory above a key, with its slash
}

// newRangePlanner returns a planner for the keys with a prefix that follow a page.
func newRangePlanner(prefix string, page []objectInfo, full int, excluded func(key string) (dir string, ok bool)) *rangePlanner {
	p := &rangePlanner{targetKeys: float64(full), excluded: excluded}
	p.tasks = p.remainder(&rangeTask{keyRange: keyRange{prefix: prefix, pages: maxUndividedPages}}, page[len(page)-1], page)
	return p
}

// next returns the first task to request; nil if there is none, or if enough pages are ahead.
func (p *rangePlanner) next() *rangeTask {
	buffered := 0
	for i := 0; i < len(p.tasks) && buffered < maxPagesAhead; i++ {
		if p.tasks[i].state == stateUnexpanded {
			p.expand(i)
		}
		if p.tasks[i].state == stateWaiting {
			p.tasks[i].state = stateRequested
			return p.tasks[i]
		}
		buffered++
	}
	return nil
}

// popReady removes the first task and returns it if it is ready. done is true if no task is left.
func (p *rangePlanner) popReady() (first *rangeTask, done bool) {
	if len(p.tasks) == 0 {
		return nil, true
	}
	first = p.tasks[0]
	if first.state != stateReady {
		return nil, false
	}
	p.tasks = p.tasks[1:]
	return first, false
}

// fail records that a task could not be listed.
func (p *rangePlanner) fail(task *rangeTask, err error) { task.state, task.err = stateReady, err }

// complete records the page of a task.
func (p *rangePlanner) complete(task *rangeTask, got page) {
	var last objectInfo
	for i, o := range got.objects {
		switch {
		case i > 0 && o.key <= got.objects[i-1].key:
			p.fail(task, fmt.Errorf("%w: %q follows %q", errUnsorted, o.key, got.objects[i-1].key))
			return
		case o.key <= task.after && !o.isPrefix:
			p.fail(task, errNoStartAfter)
			return
		}
		last = o
	}
	if got.truncated && last.key <= task.after { // a retry would return the same page
		p.fail(task, errNoStartAfter)
		return
	}
	all := got.objects
	for len(all) > 0 && all[0].key < task.from {
		all = all[1:]
	}
	for len(all) > 0 && task.until != "" && all[len(all)-1].key >= task.until {
		all, got.truncated = all[:len(all)-1], false
	}
	task.state = stateReady
	pos := slices.Index(p.tasks, task)
	var rest []*rangeTask
	if got.truncated {
		rest = p.remainder(task, last, all)
	}
	if task.dirs > 0 {
		task.level.observe(task.pages*pageKeys+len(all), task.dirs)
	}
	if slices.ContainsFunc(all, func(o objectInfo) bool { return o.isPrefix }) {
		task.state, task.unexpanded = stateUnexpanded, all
		if len(rest) > 0 { // the unexpanded task ends where the next begins
			task.until = rest[0].from
		}
		if task.level == nil {
			task.level = &levelStats{keys: pageKeys}
		}
	} else {
		task.page = all
	}
	p.tasks = slices.Insert(p.tasks, pos+1, rest...)
}

// remainder returns the tasks that follow a page of task, which ends with last.
func (p *rangePlanner) remainder(task *rangeTask, last objectInfo, page []objectInfo) []*rangeTask {
	after, from := last.key, last.key+"\x00"
	dir, skip := p.excluded(last.key)
	switch {
	case skip:
		after, from = boundsAfter(dir)
	case last.isPrefix:
		after, from = boundsAfter(last.key)
	}
	after, from = max(after, last.key), max(from, task.from) // the page may have only keys before the range
	if task.delimited || task.pages+1 < maxUndividedPages {
		next := task.keyRange
		next.after, next.from = after, from
		if !task.delimited {
			next.pages++
		}
		return []*rangeTask{{keyRange: next}}
	}
	// The directories above the last key, from the prefix down.
	parents := []string{task.prefix}
	below := last.key
	if skip {
		below = strings.TrimSuffix(dir, "/")
	}
	for i := len(task.prefix); i < len(below) && len(parents) <= maxLevels; i++ {
		if below[i] == '/' {
			parents = append(parents, below[:i+1])
		}
	}
	var parts []*rangeTask
	for i := len(parents) - 1; i >= 0; i-- {
		r := keyRange{prefix: parents[i], after: after, from: from, until: task.until, delimited: true}
		if i == maxLevels {
			r.delimited = false // it may be deeper than that
		} else {
			r.level = &levelStats{keys: averageKeys(page, parents[i])}
		}
		parts = append(parts, &rangeTask{keyRange: r})
		after, from = boundsAfter(parents[i])
	}
	return parts
}

// boundsAfter returns the bounds of a range that begins after a directory.
func boundsAfter(dir string) (after, from string) {
	return dir + lastRune, dir[:max(len(dir)-1, 0)] + "0"
}

// averageKeys returns how many keys of a page the directories of a prefix have.
func averageKeys(page []objectInfo, prefix string) float64 {
	keys, dirs, last := 0, 0, ""
	for _, o := range page {
		rest, ok := strings.CutPrefix(o.key, prefix)
		if dir, _, below := strings.Cut(rest, "/"); ok && below {
			keys++
			if dir != last || dirs == 0 {
				dirs, last = dirs+1, dir
			}
		}
	}
	return float64(keys) / float64(max(dirs, 1))
}

// expand replaces unexpanded task i by its first range, and the rest of it.
func (p *rangePlanner) expand(i int) {
	task := p.tasks[i]
	var objects []objectInfo // objects, and excluded directories without their content
	all := task.unexpanded
	for len(all) > 0 {
		if all[0].isPrefix {
			if _, skip := p.excluded(all[0].key); !skip {
				break
			}
		}
		objects, all = append(objects, all[0]), all[1:]
	}
	if len(objects) > 0 {
		p.tasks[i] = &rangeTask{state: stateReady, page: objects}
	} else {
		n, keys, dirs := 0, 0.0, 0
		for n < len(all) && (dirs == 0 || keys+task.level.keys < p.targetKeys) {
			if all[n].isPrefix {
				if _, skip := p.excluded(all[n].key); skip {
					break
				}
				keys, dirs = keys+task.level.keys, dirs+1
			} else {
				keys++
			}
			n++
		}
		r := keyRange{prefix: all[0].key, dirs: dirs, level: task.level}
		if n > 1 {
			r.prefix, r.from, r.until = task.prefix, all[0].key, task.until
			r.after = strings.TrimSuffix(r.from, "/") + "." + lastRune // "." comes before "/"
			if n < len(all) {
				r.until = all[n].key
			}
		}
		p.tasks[i], all = &rangeTask{keyRange: r}, all[n:]
	}
	if len(all) > 0 {
		task.unexpanded = all
		p.tasks = slices.Insert(p.tasks, i+1, task)
	}
}

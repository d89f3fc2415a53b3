package trace

import (
	"strconv"
	"testing"

	"github.com/sheaf-run/agent/userfiles/deps"
)

func addFiles(x *valueIndex, n int, values ...string) {
	for i := range n {
		x.addFile(namedFile{Access: deps.Access{Path: strconv.Itoa(i)}, match: match{values: values}})
	}
}

// TestIndexDropsIdleSets: the sets of large directories take bounded memory, and a value that recurs keeps its own.
func TestIndexDropsIdleSets(t *testing.T) {
	const files = 1000
	var x valueIndex
	addFiles(&x, files, "reference")
	for i := range 4 * maxSpilled / files {
		x.recall(newItemValues([]string{"reference"}))
		addFiles(&x, files, strconv.Itoa(i))
	}
	kept := 0
	for _, f := range x.newer {
		kept += len(f.kept)
	}
	if kept > 2*maxSpilled+files {
		t.Errorf("got %d files in sets, want at most %d", kept, 2*maxSpilled+files)
	}
	for value, wantAll := range map[string]bool{"reference": true, "0": false} {
		f := x.recall(newItemValues([]string{value}))[0]
		if count := len(f.single) + len(f.kept); (count == files) != wantAll || f.overflow == wantAll {
			t.Errorf("%s: got %d of %d files, and the overflow %t", value, count, files, f.overflow)
		}
	}
}

// TestIndexForgetsOldValues: a value of all items keeps neither the others in memory, nor is it forgotten with them.
func TestIndexForgetsOldValues(t *testing.T) {
	var x valueIndex
	addFiles(&x, 1, "all")
	const items = 3 * maxCached
	for i := range items {
		addFiles(&x, 1, "all", strconv.Itoa(i))
	}
	for item, want := range map[int]int{0: 1, items - maxCached + 1: 2} {
		got := 0
		for _, f := range x.recall(newItemValues([]string{"all", strconv.Itoa(item)})) {
			got += len(f.single)
		}
		if got != want {
			t.Errorf("item %d: got %d files, want %d", item, got, want)
		}
	}
}

// TestDroppedSetsMakeGap: a call has a gap if files of its own value were dropped. Other calls have none.
func TestDroppedSetsMakeGap(t *testing.T) {
	r := newRecorder(context{scope: &deps.Scope{}})
	r.memory = newMemory()
	r.memory.byValue.ensure([]string{"dropped"}).overflow = true
	for item, want := range map[string]bool{"dropped": true, "other": false} {
		if p := r.cut(nil, []string{item}, true); (p.gap != "") != want || p.minor != want {
			t.Errorf("%s: got the gap %q, minor %t; want a minor one: %t", item, p.gap, p.minor, want)
		}
	}
}

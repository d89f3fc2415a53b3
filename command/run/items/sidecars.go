package items

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// sidecarFinder finds the files of a sorted listing that a program may expect beside an item, such as a.tfw and a.tif.aux beside a.tif.
type sidecarFinder struct {
	isItem func(path string) bool
	found  func(item, sidecar string)

	start string   // a path up to the first dot of its name
	group []string // the files that begin with it
}

func (f *sidecarFinder) add(entries []sheaf.Entry) {
	for _, e := range entries {
		name := strings.LastIndexByte(e.Path, '/') + 1
		dot := strings.IndexByte(e.Path[name:], '.')
		if e.Kind != sheaf.EntryFile || dot <= 0 {
			continue
		}
		if start := e.Path[:name+dot]; start != f.start {
			f.flush()
			f.start = start
		}
		f.group = append(f.group, e.Path)
	}
}

// flush ends a group.
func (f *sidecarFinder) flush() {
	var matched, others []string
	for i := 0; i < len(f.group) && len(f.group) > 1; i++ {
		if f.isItem(f.group[i]) {
			matched = append(matched, f.group[i])
		} else {
			others = append(others, f.group[i])
		}
	}
	for _, item := range matched {
		stem := item[:strings.LastIndexByte(item, '.')+1]
		if i, _ := slices.BinarySearch(others, stem); i < len(others) && strings.HasPrefix(others[i], stem) {
			f.found(item, others[i])
		}
	}
	f.group = f.group[:0]
}

// SidecarWarning returns a warning if an object of the plan has a sidecar that its task will not see, or "".
func (p *Plan) SidecarWarning() string {
	l := p.List
	if len(l.sidecars) == 0 {
		return ""
	}
	isItem := map[string]bool{} // another argument may match it
	for _, sidecar := range l.sidecars {
		isItem[sidecar] = false
	}
	for _, url := range l.values {
		if _, isSidecar := isItem[url]; isSidecar {
			isItem[url] = true
		}
	}
	for partition := range p.Len() {
		for member := range p.Members(partition) {
			item := l.values[member]
			if sidecar := l.sidecars[item]; sidecar != "" && !isItem[sidecar] {
				return fmt.Sprintf("the task of %q will not see %q beside it, because only items are downloaded\n"+
					"if the program reads such files, run each folder with %s -group-by '([^/.]+)[^/]*$' -uneven, and {1.}%s for the "+
					"item", item,
					path.Base(sidecar), phrase.ShellQuote(item[:strings.LastIndexByte(item, '/')]+"/*"), path.Ext(item))
			}
		}
	}
	return ""
}

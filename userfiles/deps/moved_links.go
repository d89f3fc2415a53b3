package deps

import (
	"path/filepath"

	"github.com/zeebo/xxh3"
)

// movedLink is a link that leads to another directory than when a task followed it.
type movedLink struct {
	path, former string
}

// movedLinks finds such links in traces.
type movedLinks struct {
	disk    Disk
	sets    Sets
	inSets  map[SetID][]Access
	formers map[Access]string
}

func newMovedLinks(disk Disk, sets Sets) movedLinks {
	return movedLinks{disk, sets, map[SetID][]Access{}, map[Access]string{}}
}

func (m movedLinks) find(t *Trace) (links []movedLink) {
	changed := m.findChanged(t.Accesses)
	for _, id := range t.Shared {
		if _, done := m.inSets[id]; !done {
			m.inSets[id] = m.findChanged(m.sets[id])
		}
		changed = append(changed, m.inSets[id]...)
	}
	for _, a := range changed {
		if m.formers[a] == "" {
			m.formers[a] = m.findFormer(a, t)
		}
		if m.formers[a] != "" {
			links = append(links, movedLink{a.Path, m.formers[a]})
		}
	}
	return links
}

func (m movedLinks) findChanged(list []Access) (links []Access) {
	for _, a := range list {
		if a.Stamp.Kind == Link && !m.disk.Stamp(a.Path, a.Stamp).Equal(a.Stamp) && m.disk.Stamp(a.Path+"/.", Stamp{}).Kind == Dir {
			links = append(links, a)
		}
	}
	return links
}

// findFormer returns the directory that a link led to, or "". A trace has only a hash of the target, so this tries the usual spellings of
// each directory that the task has used.
func (m movedLinks) findFormer(link Access, t *Trace) string {
	from, tried := filepath.Dir(m.absolute(link.Path)), map[string]bool{}
	for a := range t.All(m.sets) {
		for dir := m.absolute(a.Path); !tried[dir]; dir = filepath.Dir(dir) {
			tried[dir] = true
			relative, _ := filepath.Rel(from, dir) // both are absolute
			for _, target := range []string{dir, relative, "./" + relative} {
				if xxh3.HashString(target) == link.Stamp.Content || xxh3.HashString(target+"/") == link.Stamp.Content {
					return Relative(m.disk.Dir, dir)
				}
			}
		}
	}
	return ""
}

func (m movedLinks) absolute(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(m.disk.Dir, name)
}

package sandbox

import (
	"path"
	"strings"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Item is the item of a partition: a file, or the values of a row. Its zero value is for tasks without items.
type Item struct {
	path  string
	key   string
	row   []string
	tuple map[string]string // path by input
}

// Item returns the item in a shard. mounts are those of the execution if the task sees the host's files, else nil.
func (t *Task) Item(s *sheaf.Shard, mounts []*driverpb.Mount) Item {
	switch {
	case s == nil || !t.items:
		return Item{}
	case t.columns > 0:
		row := sheaf.RowValues(s.Key)
		for len(row) < t.columns {
			row = append(row, "") // the manifest is corrupt
		}
		i := Item{key: s.Key, row: row}
		if t.columns == 1 {
			i.path = row[0]
		}
		return i
	}
	i := Item{key: s.Key}
	if t.tuples && len(s.Data) > 0 {
		i.tuple = map[string]string{}
		for _, a := range s.Data[0].Atoms {
			i.tuple[a.Input] = hostPath(a.Path, mounts)
		}
		return i
	}
	if len(s.Data) > 0 && len(s.Data[0].Atoms) > 0 {
		i.path = hostPath(s.Data[0].Atoms[0].Path, mounts)
	}
	return i
}

// addItem adds the variables with the item of a partition.
func addItem(vars map[string]string, split *sheaf.Split) {
	if split.HasItem() {
		vars["SHEAF_ITEM"] = "${item.path}"
	}
	for _, input := range split.TupleInputs() {
		vars["SHEAF_ITEM_"+sheaf.VariableName(input)] = "${" + sheaf.TupleReference(input) + "}"
	}
	shared := sheaf.SharedVariables(split.Columns())
	for _, c := range split.Columns() {
		if v := sheaf.RowVariable(c); shared[v] == nil {
			vars[v] = "${" + sheaf.RowReference(c) + "}"
		}
	}
}

// hostPath returns the path on the host of a path in the task's tree, which a mount with a longer target may hide.
func hostPath(p string, mounts []*driverpb.Mount) string {
	host, longest := p, -1
	for _, m := range mounts {
		if target := m.GetTarget(); len(target) > longest && sheaf.PathWithin(p, target) {
			host, longest = path.Join(m.GetSource(), strings.TrimPrefix(p, target)), len(target)
		}
	}
	return host
}

// baseName returns a path without its directory.
func baseName(p string) string {
	p = strings.TrimRight(p, "/")
	return p[strings.LastIndexByte(p, '/')+1:]
}

// dirName returns the directory of a path. It does not clean it, because a value may be a URL.
func dirName(p string) string {
	switch i := strings.LastIndexByte(strings.TrimRight(p, "/"), '/'); {
	case i < 0 && !strings.HasPrefix(p, "/"):
		return "."
	case i <= 0:
		return "/"
	default:
		return p[:i]
	}
}

// stem returns a path or name without its extension. A name such as ".profile" has none.
func stem(p string) string {
	name := p[strings.LastIndexByte(p, '/')+1:]
	if dot := strings.LastIndexByte(name, '.'); dot > 0 {
		return p[:len(p)-len(name)+dot]
	}
	return p
}

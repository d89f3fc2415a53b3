package sandbox

import (
	"cmp"
	"path"
	"strings"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Item is the item of a partition: a file, or the values of a row. Its zero value is for tasks without items.
type Item struct {
	// WorkDir is the working directory in a workspace, as the task sees it. "" stands for ".".
	WorkDir string
	// Slot is the number of the task among those that run on this node.
	Slot int

	path     string
	name     string // a path that ends in its name; on the host, the root of an input has another
	relative string // its path below its input, or its value
	key      string
	row      []string
	tuple    map[string]string // path by input
	all      []Item            // the items of the partition, if it has several and the task repeats arguments for them
}

// Item returns the item in a shard. mounts are those of the execution if the task sees the host's files, else nil.
func (t *Task) Item(s *sheaf.Shard, mounts []*driverpb.Mount) Item {
	if s == nil || !t.items {
		return Item{}
	}
	var i Item
	switch {
	case t.columns > 0:
		i = t.rowItem(s.Key, mounts)
	case len(s.Data) == 0 || len(s.Data[0].Atoms) == 0:
		i.key = s.Key
	case t.tuples:
		i.key, i.tuple = s.Key, map[string]string{}
		for _, a := range s.Data[0].Atoms {
			i.tuple[a.Input] = hostPath(a.Path, mounts)
		}
	default:
		i = t.fileItem(s.Key, &s.Data[0].Atoms[0], mounts)
	}
	switch {
	case t.columns > 0 && t.batched:
		for _, d := range s.Data {
			i.all = append(i.all, t.rowItem(d.Key, mounts))
		}
	case t.columns == 0 && (t.config.repeats() || t.request != nil):
		for _, a := range s.Atoms() {
			i.all = append(i.all, t.fileItem(s.Key, a, mounts))
		}
	}
	return i
}

// fileItem returns the item of a file or directory. The relative path of a whole input is ".".
func (t *Task) fileItem(key string, a *sheaf.Atom, mounts []*driverpb.Mount) Item {
	below := strings.TrimPrefix(strings.TrimPrefix(a.Path, t.inputMounts[a.Input]), "/")
	return Item{key: key, path: hostPath(a.Path, mounts), name: a.Path, relative: cmp.Or(below, ".")}
}

// rowItem returns the item of a row.
func (t *Task) rowItem(key string, mounts []*driverpb.Mount) Item {
	i := Item{key: key, row: sheaf.RowValues(key)}
	for len(i.row) < t.columns {
		i.row = append(i.row, "") // the manifest is corrupt
	}
	for _, column := range t.pathColumns {
		i.row[column] = hostPath(i.row[column], mounts)
	}
	if t.hasItem {
		i.path, i.name, i.relative = i.row[0], i.row[0], i.row[0]
	}
	switch {
	case t.hasItem && t.columns > 1:
		i.key = sheaf.RowKey(i.row[:1])
	case t.keyColumns != nil:
		var values []string
		for _, column := range t.keyColumns {
			values = append(values, i.row[column])
		}
		i.key = strings.Join(values, "\t")
	}
	return i
}

// addItem adds the variables with the item of a partition.
func addItem(vars map[string]string, job *sheaf.Job) {
	split := job.Split
	columns := job.UsedColumns()
	if split.Batched() { // a variable has only one value
		columns = job.SingleColumns()
	} else if split.HasItem() {
		vars["SHEAF_ITEM"] = "${item.path}"
	}
	for _, input := range split.TupleInputs() {
		vars["SHEAF_ITEM_"+sheaf.VariableName(input)] = "${" + sheaf.TupleReference(input) + "}"
	}
	shared := sheaf.SharedVariables(split.Columns())
	for _, c := range columns {
		v := sheaf.RowVariable(c)
		if shared[v] == nil {
			vars[v] = "${" + sheaf.RowReference(c) + "}"
		}
	}
}

// hostPath returns the path on the host of a path in the task's tree, which a mount with a longer target may hide.
func hostPath(p string, mounts []*driverpb.Mount) string {
	host, longest := p, -1
	for _, m := range mounts {
		target := m.GetTarget()
		if len(target) > longest && sheaf.PathWithin(p, target) {
			host = path.Join(m.GetSource(), strings.TrimPrefix(p, target))
			longest = len(target)
		}
	}
	return host
}

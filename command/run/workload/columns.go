package workload

import (
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/sheaf"
)

// AddColumns adds lists of values to the rows of a split, one for each member of the plan, and returns the names of the new columns.
// Shorter lists end with empty values.
func AddColumns(split *sheaf.Split, prefix string, lists [][]string) (names []string) {
	for _, list := range lists {
		for len(names) < len(list) {
			names = append(names, prefix+strconv.Itoa(len(names)+1))
		}
	}
	if len(names) == 0 {
		return nil
	}
	rows := &sheaf.Rows{Columns: slices.Concat(split.Rows.Columns, names)}
	extended := make([]string, len(rows.Columns))
	for row := range split.Rows.All() {
		clear(extended)
		n := copy(extended, row)
		copy(extended[n:], lists[0])
		rows.Append(extended)
		lists = lists[1:]
	}
	split.Rows = rows
	return names
}

// AddPartitionColumns is AddColumns for values of whole partitions. It returns the templates of the values, after a prefix.
func (w *Work) AddPartitionColumns(split *sheaf.Split, name, prefix string, values func(partition int) []string) (templates []string) {
	var lists [][]string
	for partition := range w.Plan.Len() {
		list := values(partition)
		for range w.Plan.Members(partition) {
			lists = append(lists, list)
			list = nil // the first member has the values
		}
	}
	reference := sheaf.RowReference
	if split.GroupBy != "" {
		reference = sheaf.FirstReference
	}
	for _, column := range AddColumns(split, name, lists) {
		templates = append(templates, prefix+"${"+reference(column)+"}")
	}
	return templates
}

// OutDirTemplates returns the directories that a task needs for its {out}, which is in the directory with this template.
func (w *Work) OutDirTemplates(split *sheaf.Split, dir string) []string {
	switch {
	case !w.Command.UsesOut():
		return nil
	case w.Plan == nil:
		return w.Command.StagedOutDirTemplates()
	}
	return w.AddPartitionColumns(split, "dir", dir+"/", func(partition int) []string { return w.Command.OutDirs(w.Plan, partition) })
}

// AddPartitionColumn adds one value for each partition to the rows of a split, and returns its template. There must be a partition.
func (w *Work) AddPartitionColumn(split *sheaf.Split, name string, value func(partition int) string) string {
	return w.AddPartitionColumns(split, name, "", func(partition int) []string { return []string{value(partition)} })[0]
}

// DescribeCommand sets the command of a job, and the rows with its values. outDir returns the directory of a partition's {out}, unless
// the command has a template for that.
func (w *Work) DescribeCommand(spec *flagjob.InPlace, outDir func(partition int) string) (err error) {
	spec.Split, err = w.Command.Split(w.Plan, outDir)
	spec.Argv = w.Command.Argv()
	spec.Env = w.Command.Env()
	return err
}

// SetMeta sets a key of a job's meta.
func SetMeta(job *sheaf.Job, key, value string) {
	if job.Meta == nil {
		job.Meta = map[string]string{}
	}
	job.Meta[key] = value
}

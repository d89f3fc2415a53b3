package shard

import (
	"fmt"
	"path"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// checkListed checks the columns of a split whose rows name files.
func checkListed(job *sheaf.Job) error {
	const field = "split.listed"
	s := job.Split
	switch {
	case s.Listed == nil:
		return nil
	case s.Rows == nil:
		return invalid(field, "listed needs rows", "add a table with a row for each file")
	case len(s.Listed.Paths) == 0:
		return invalid(field+".paths", "listed names no column with paths", `write paths = ["path"]`)
	case job.Reuse:
		return invalid(field, "listed cannot be used together with reuse", "split the files with a glob")
	}
	for _, name := range append([]string{s.Listed.Size, s.Listed.Identity}, s.Listed.Paths...) {
		if len(s.Rows.Columns) > 0 && !slices.Contains(s.Rows.Columns, name) {
			return invalid(field, fmt.Sprintf("%q is not a column", name), "name columns of the table in paths, size and identity")
		}
	}
	return nil
}

// ListedFiles reads the files that the rows of a job with [sheaf.Listed] name.
type ListedFiles struct {
	inputs               []sheaf.Input
	path, size, identity int // columns
}

// NewListedFiles returns the reader for a valid job.
func NewListedFiles(job *sheaf.Job) *ListedFiles {
	columns, l := job.Split.Columns(), job.Split.Listed
	return &ListedFiles{inputs: job.WithoutBroadcasts().Inputs,
		path: slices.Index(columns, l.Paths[0]), size: slices.Index(columns, l.Size), identity: slices.Index(columns, l.Identity)}
}

// Atom returns the file of a row.
func (f *ListedFiles) Atom(row []string) (Atom, error) {
	a := Atom{Path: row[f.path], Tag: row[f.identity]}
	input := slices.IndexFunc(f.inputs, func(in sheaf.Input) bool { return a.Path != in.Mount && sheaf.PathWithin(a.Path, in.Mount) })
	if input < 0 || path.Clean(a.Path) != a.Path {
		return a, invalid("split.listed.paths", fmt.Sprintf("%q is not a file of an input", a.Path), "write a clean path below a mount")
	}
	size, err := strconv.ParseUint(row[f.size], 10, 63)
	if err != nil || a.Tag == "" || len(a.Tag) > maxTag {
		return a, invalid("split.listed", fmt.Sprintf("the size or the identity of %q is invalid", a.Path),
			"copy them from `agent input preview -json`")
	}
	a.Input, a.Size = f.inputs[input].Name, int64(size)
	return a, nil
}

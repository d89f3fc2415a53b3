package rows

import (
	"context"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadSheet reads the table of a job. names are columns that it or its later stages refer to: they find the header below a title, and
// give their spelling to a column that differs only in its letter case.
func ReadSheet(ctx context.Context, name string, in io.Reader, job *sheaf.Job, names []string) (*Table, error) {
	s := job.Split
	o := Options{Settings: dialect.Settings{Separator: s.Separator, Quotes: s.Quotes}, AllowEmpty: s.AllowEmpty && s.Sheet != nil,
		Required: slices.DeleteFunc(slices.Clone(names), number.MatchString)} // those may be values
	if s.Comments == nil && job.HasSamples() {
		o.Comments = RejectComments
	} else if s.Comments != nil && *s.Comments {
		o.Comments = DropComments
	}
	t, err := Read(ctx, name, in, o)
	if err != nil {
		return nil, err
	}
	columns := t.Rows.Columns
	for _, name := range names {
		matches := func(column string) bool { return strings.EqualFold(column, name) }
		if i := slices.IndexFunc(columns, matches); i >= 0 && !slices.ContainsFunc(columns[i+1:], matches) &&
			!slices.Contains(names, columns[i]) {
			columns[i] = name
		}
	}
	return t, nil
}

// CutSources makes the cells relative that are a whole entry of the files of some inputs, and have the source of that input before their
// path. aliases returns the other names of a local directory, and may be nil.
func CutSources(t *sheaf.Rows, inputs []sheaf.Input, aliases func(dir string) []string) *sheaf.Rows {
	prefixes := make([][]string, len(t.Columns))
	for c, column := range t.Columns {
		for _, in := range inputs {
			if slices.Contains(in.FileList(), "${"+sheaf.RowReference(column)+"}") {
				prefixes[c] = append(prefixes[c], sourcePrefixes(in.Source, aliases)...)
			}
		}
	}
	cut := func(row []string) (hasChanged bool) {
		for c, cell := range row {
			if i := slices.IndexFunc(prefixes[c], func(prefix string) bool { return strings.HasPrefix(cell, prefix) }); i >= 0 {
				row[c], hasChanged = cutPrefix(cell, prefixes[c][i]), true
			}
		}
		return hasChanged
	}
	for row := range t.All() {
		if !cut(slices.Clone(row)) {
			continue
		}
		relative := &sheaf.Rows{File: t.File, Columns: t.Columns}
		for row := range t.All() {
			row = slices.Clone(row)
			cut(row)
			relative.Append(row)
		}
		return relative
	}
	return t
}

// sourcePrefixes returns how the absolute path or URL of a file in a source begins.
func sourcePrefixes(source string, aliases func(string) []string) (prefixes []string) {
	dirs := []string{source}
	if u, err := url.Parse(source); err == nil && u.Scheme == "file" {
		if u.Path == "/" {
			return nil
		}
		if dirs = append(dirs, u.Path); aliases != nil {
			dirs = append(dirs, aliases(u.Path)...)
		}
	}
	for _, dir := range dirs {
		prefixes = append(prefixes, strings.TrimSuffix(dir, "/")+"/")
	}
	return prefixes
}

// cutPrefix returns the path in a cell below a prefix. The name of an object has no escapes.
func cutPrefix(cell, prefix string) string {
	rest := strings.TrimLeft(cell[len(prefix):], "/")
	if rest == "" { // an empty cell would name nothing, and be no error
		return cell
	}
	if path, err := url.PathUnescape(rest); err == nil && (strings.HasPrefix(prefix, "https://") || strings.HasPrefix(prefix, "file://")) {
		return path
	}
	return rest
}

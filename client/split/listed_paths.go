package split

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// These bound the search for paths in tables.
const (
	maxTables     = 16
	maxTableBytes = 64 << 10 // of each
)

var tableExts = []string{".csv", ".fofn", ".list", ".lst", ".tab", ".tsv", ".txt"}

// rowFiles warns about the first data of the node that a row names, if the job reuses results: only the path is compared.
type rowFiles struct {
	job               *sheaf.Job
	hashed            map[string]bool
	lookups, prefixes int
	warnings          []string
}

func (r *rowFiles) check(row []string) {
	if !r.job.Reuse || r.job.Task.Driver != "exec" || r.warnings != nil {
		return
	}
	if name := r.find(row); name != "" {
		r.warnings = []string{fmt.Sprintf(
			"reuse does not notice changes to files that rows name, such as %q; if the task reads them, make them an input", name)}
	}
}

// find returns the first value that names a file, a directory or the start of the names of files, or "".
func (r *rowFiles) find(values []string) string {
	for _, value := range values {
		if r.lookups >= maxLookups || !path.IsAbs(value) || isMounted(r.job, value) || r.hashed[value] {
			continue
		}
		r.lookups++
		switch info, err := os.Stat(value); {
		case err == nil && info.Mode().IsRegular():
			return value
		case isSystemPath(value) || slices.Contains(commonDirs, path.Clean(value)):
		case err == nil && info.IsDir():
			return value
		case err != nil && r.prefixes < maxSettingPrefixes:
			r.prefixes++
			if glob := prefixGlob(value, r.hashed); glob != "" {
				return glob
			}
		}
	}
	return ""
}

func (p *programScanner) wantsTable(name string) bool {
	return !p.listOnly && len(p.tables) < maxTables && slices.Contains(tableExts, strings.ToLower(path.Ext(name)))
}

// warnTables warns about the first data of the node in the tables that a job is sent or names, or that each task gets as an input.
func (p *programScanner) warnTables(ctx context.Context) {
	for _, in := range p.job.Inputs {
		whole := in.Broadcast || p.job.Split == nil || p.job.Split.Columns() != nil
		if whole && !p.listOnly && (path.IsAbs(in.Source) || strings.HasPrefix(in.Source, "file://")) {
			p.readTables(ctx, in.Source)
		}
	}
	files := rowFiles{job: p.job, hashed: p.hashed}
	for _, table := range p.tables {
		values := strings.FieldsFunc(table, func(r rune) bool { return strings.ContainsRune("\t\r\n,;\"", r) })
		if name := files.find(append(values, strings.Fields(table)...)); name != "" {
			p.warn(untrackedWarning, name)
			return
		}
	}
}

// readTables notes the tables among the first entries of a source and of its subdirectories. The split reports errors.
func (p *programScanner) readTables(ctx context.Context, url string) {
	src, err := source.Open(url, p.sources)
	if err != nil {
		return
	}
	defer func() { _ = src.Close() }() // only read
	scope := source.Scope{Descend: func(dir string) bool { return !strings.Contains(dir, "/") }}
	_ = src.List(ctx, scope, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			if e.Kind != sheaf.EntryFile || !p.wantsTable(e.Path) {
				continue
			}
			if f, err := src.Open(ctx, e.Path, ""); err == nil {
				head, _ := io.ReadAll(io.LimitReader(f, maxTableBytes))
				p.tables = append(p.tables, string(head))
				_ = f.Close() // only read
			}
		}
		return fs.SkipAll
	})
}

// noteAssignedDirs notes the directories that the job, or a script that it sources, assigns to variables. Programs of the node do so for
// their own installation, and the search has followed a variable that leads to a hashed file.
func (p *programScanner) noteAssignedDirs(s script) {
	if s.path != "" && strings.HasPrefix(s.content, "#!") {
		return
	}
	content := p.expand(s.content)
	hashed := slices.DeleteFunc(words(content), func(word string) bool { return !p.hashed[path.Clean(word)] })
	for _, m := range assignedPath.FindAllStringSubmatch(content, maxSettingPrefixes) {
		dir := path.Clean(m[1])
		if !slices.ContainsFunc(hashed, func(name string) bool { return sheaf.PathWithin(name, dir) }) &&
			!slices.ContainsFunc(p.warnings, func(w string) bool { return strings.Contains(w, `"`+dir+"/") }) {
			p.noteDir(dir)
		}
	}
}

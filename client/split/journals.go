package split

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// maxJournalProbes is how many files of a split are checked for journals whatever their names. Each costs three lookups.
const maxJournalProbes = 256

var databaseName = regexp.MustCompile(`(?i)db3?$|\.(sqlite3?|gpkg|mbtiles)$`)

// journalSearch finds the first local or uploaded database that a task gets without a journal that has content.
type journalSearch struct {
	sources  source.Config
	inputs   []sheaf.Input
	roots    map[string]string        // the paths of the local inputs, by name
	uploads  map[string]source.Source // the uploaded inputs, by name; nil until one is needed
	probes   int
	warnings []string
}

// newJournalSearch checks the inputs that are single files.
func newJournalSearch(job *sheaf.Job, sources source.Config) *journalSearch {
	s := &journalSearch{sources: sources, inputs: job.Inputs, roots: map[string]string{}, uploads: map[string]source.Source{}}
	for _, in := range job.Inputs {
		if root := localRoot(in.Source); root != "" {
			s.roots[in.Name] = root
		}
		if root := s.roots[in.Name]; root != "" {
			s.check(in, root, func(string) bool { return false })
		} else if strings.HasPrefix(in.Source, "upload:") && job.Task.Workspace == nil { // a workspace brings its journals
			s.uploads[in.Name] = nil
		}
	}
	return s
}

// localRoot returns the path of a source on this machine, or "" if it is something else, or a part of an archive.
func localRoot(source string) string {
	if path.IsAbs(source) {
		return source
	}
	u, err := url.Parse(source)
	if err != nil || u.Scheme != "file" || u.Fragment != "" {
		return ""
	}
	return u.Path
}

// add checks the files that a shard has without their directory.
func (s *journalSearch) add(ctx context.Context, v *shard.View) {
	for _, a := range v.Atoms {
		root := s.roots[a.Input]
		_, uploaded := s.uploads[a.Input]
		if a.Dir || s.warnings != nil || (root == "" && !uploaded) {
			continue
		}
		s.probes++
		ending := a.Path[max(len(a.Path)-len(".mbtiles"), 0):] // matching only the end is much faster
		if s.probes > maxJournalProbes && !databaseName.MatchString(ending) {
			continue
		}
		in := s.inputs[slices.IndexFunc(s.inputs, func(in sheaf.Input) bool { return in.Name == a.Input })]
		has := func(suffix string) bool {
			return slices.ContainsFunc(v.Atoms, func(other shard.Atom) bool { return other.Path == a.Path+suffix })
		}
		name := strings.TrimPrefix(a.Path, in.Mount)
		if uploaded {
			s.checkUpload(ctx, in, strings.TrimPrefix(name, "/"), has)
		} else {
			s.check(in, path.Join(root, name), has)
		}
	}
}

func (s *journalSearch) checkUpload(ctx context.Context, in sheaf.Input, name string, has func(suffix string) bool) {
	if s.uploads[in.Name] == nil {
		opened, err := source.Open(in.Source, s.sources)
		if err != nil { // the listing reports it
			return
		}
		s.uploads[in.Name] = opened
	}
	for _, suffix := range sheaf.JournalSuffixes {
		if suffix == "-shm" {
			continue
		}
		e, err := s.uploads[in.Name].Stat(ctx, name+suffix)
		if err == nil && e.Size > 0 && !has(suffix) {
			s.warn(in, name+suffix)
		}
	}
}

func (s *journalSearch) close() {
	for _, opened := range s.uploads {
		if opened != nil {
			_ = opened.Close() // only read
		}
	}
}

func (s *journalSearch) warn(in sheaf.Input, journal string) {
	s.warnings = []string{fmt.Sprintf("tasks get a database of input %q without its journal %q, so they and reuse may miss its "+
		"last changes; give them the whole directory, or checkpoint the database first", in.Name, journal)}
}

func (s *journalSearch) check(in sheaf.Input, name string, has func(suffix string) bool) {
	if target, err := filepath.EvalSymlinks(name); err == nil { // journals are beside the real file
		name = target
	}
	for _, suffix := range sheaf.JournalSuffixes {
		if suffix == "-shm" || s.warnings != nil { // a -shm file is only an index
			continue
		}
		info, err := s.sources.StatHost(name + suffix)
		hasContent := err == nil && info.Mode().IsRegular() && info.Size() > 0
		if !hasContent || has(suffix) {
			continue
		}
		if tree, err := source.OpenTree([]sheaf.Input{in}, s.sources); err == nil { // an input that the job may not read is not named
			_ = tree.Close() // only opened
			s.warn(in, name+suffix)
		}
	}
}

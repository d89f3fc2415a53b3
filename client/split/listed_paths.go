package split

import (
	"context"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Reuse compares a text that tasks get, but not the files of the node that it names. The first of them gets a warning.

// These bound the search for paths in texts.
const (
	maxTexts        = 64       // of each input, and of the files that a job is sent or names
	maxTextBytes    = 64 << 10 // of each
	maxTextEntries  = 1 << 14  // the candidates for texts in an input, and the names that are read of a directory
	maxListedDirs   = 64       // for globs and prefixes
	maxPathBytes    = 1024
	pathPrecededBy  = " \t\r\n\"'`,;:=|([{<"
	patternStartsAt = "*?[{%$"
)

var (
	// tableExts belong to texts of any size, whose start is searched.
	tableExts = []string{".csv", ".fofn", ".list", ".lst", ".tab", ".tsv", ".txt"}
	// proseExts belong to texts that mention paths for people.
	proseExts = []string{".err", ".html", ".log", ".md", ".out", ".rst"}
	// standardDirs exist on most machines, and are also the paths of web pages.
	standardDirs = slices.Concat(commonDirs, []string{"/boot", "/home", "/media", "/mnt", "/opt", "/root", "/run", "/srv", "/var"})
	// pathEnds has the characters that may end a path: as a whole value, in a list, as a glob in a command, and as any word.
	pathEnds = []string{"\t\r\n\"", "\t\r\n\"',;:|", " \t\r\n\"',;:|", pathPrecededBy + ")]}>"}
	// remark matches comments, the headers of SAM, VCF and FASTA, and the requests in the log of a web server.
	remark = regexp.MustCompile(`(?m)^[ \t]*[#@>;].*| # .*|(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) /\S*`)
)

// pathSearch finds the first data of the node that texts name, and that reuse does not compare. A nil one searches nothing.
type pathSearch struct {
	job     *sheaf.Job
	sources source.Config
	hashed  func() map[string]bool
	tops    map[string]bool     // whether a name in the root directory exists
	dirs    map[string][]string // the first names in directories
	lookups int
	found   string
}

// pathSearchKey is the key of the context value through which all walks of a listing share one search.
type pathSearchKey struct{}

func newPathSearch(job *sheaf.Job, sources source.Config, hashed func() map[string]bool) *pathSearch {
	return &pathSearch{job: job, sources: sources, hashed: hashed, tops: map[string]bool{}, dirs: map[string][]string{}}
}

// withPathSearch starts the search of a job's rows and inputs, if it needs one.
func withPathSearch(ctx context.Context, job *sheaf.Job, sources source.Config) (context.Context, *pathSearch) {
	if !job.Reuse || job.Task.Driver != "exec" {
		return ctx, nil
	}
	s := newPathSearch(job, sources, sync.OnceValue(func() map[string]bool {
		p := newProgramScanner(job, sources)
		p.listOnly = true
		_ = p.find(ctx) // fails only if the listing is cancelled too
		return p.hashed
	}))
	return context.WithValue(ctx, pathSearchKey{}, s), s
}

func pathSearchOf(ctx context.Context) *pathSearch {
	s, _ := ctx.Value(pathSearchKey{}).(*pathSearch)
	return s
}

func (s *pathSearch) done() bool { return s == nil || s.found != "" || s.lookups >= maxLookups }

// isSearchedText reports whether a file is worth a search, if it is text.
func isSearchedText(name string, size int64) bool {
	ext := strings.ToLower(path.Ext(name))
	return size > 0 && !slices.Contains(proseExts, ext) && (size <= maxTextBytes || slices.Contains(tableExts, ext))
}

// sample wraps the yield of a walk, to search the first texts that partitions read in each local input. The split reports errors.
func (s *pathSearch) sample(
	ctx context.Context, inputs []sheaf.Input, rule *shard.Rule, tree *source.Tree, yield func([]sheaf.Entry) error,
) func([]sheaf.Entry) error {
	tried, read := make([]int, len(inputs)), make([]int, len(inputs))
	return func(entries []sheaf.Entry) error {
		for i := 0; i < len(entries) && !s.done(); i++ {
			e := &entries[i]
			if e.Kind != sheaf.EntryFile || read[e.Input] >= maxTexts || tried[e.Input] >= maxTextEntries {
				continue
			}
			in := inputs[e.Input]
			tried[e.Input]++
			local := path.IsAbs(in.Source) || strings.HasPrefix(in.Source, "file://")
			if !local || !isSearchedText(e.Path, e.Size) || !rule.Reads(e.Path) {
				continue
			}
			read[e.Input]++
			f, err := tree.Open(ctx, e.Path, "")
			if err != nil {
				continue
			}
			head, _ := io.ReadAll(io.LimitReader(f, maxTextBytes))
			_ = f.Close() // only read
			own := e.Path // what is compared together with the file
			for own != in.Mount && rule.Encloses(path.Dir(own)) {
				own = path.Dir(own)
			}
			s.searchFile(head, func(name string) bool {
				mounted, ok := source.TreePath(in, name)
				return ok && sheaf.PathWithin(mounted, own)
			})
		}
		return yield(entries)
	}
}

// searchFile is like search, for the start of any file.
func (s *pathSearch) searchFile(head []byte, compared func(name string) bool) {
	if text := string(head); isText(head) && strings.Contains(text, "/") {
		s.search(remark.ReplaceAllString(strings.TrimPrefix(text, "\ufeff"), ""), compared)
	}
}

// search tries each slash that begins a word of a text as the start of a path. compared may be nil.
func (s *pathSearch) search(text string, compared func(name string) bool) {
	for i := 0; i < len(text) && !s.done(); i++ {
		if text[i] != '/' || i > 0 && strings.IndexByte(pathPrecededBy, text[i-1]) < 0 {
			continue
		}
		rest := text[i:min(len(text), i+maxPathBytes)]
		if strings.HasSuffix(text[:i], "file:") {
			rest = strings.TrimPrefix(rest, "//")
		}
		if !s.hasTop(rest) {
			continue
		}
		for _, ends := range pathEnds {
			end := strings.IndexAny(rest, ends)
			if end >= 0 {
				rest = rest[:end]
			} else if ends != pathEnds[0] {
				continue
			}
			if name := s.resolve(path.Clean(rest)); name != "" {
				if !s.ignores(name) && (compared == nil || !compared(name)) {
					s.found = name
				}
				break
			}
		}
	}
}

// hasTop reports whether a text begins with a name in the root directory. The paths of URLs rarely do.
func (s *pathSearch) hasTop(text string) bool {
	end := strings.IndexAny(text[min(1, len(text)):]+"/", "/"+pathPrecededBy)
	if end == 0 || text[0] != '/' {
		return false
	}
	top := text[:1+end]
	exists, known := s.tops[top]
	if !known {
		s.lookups++
		_, err := s.sources.StatHost(top)
		exists = err == nil
		s.tops[strings.Clone(top)] = exists
	}
	return exists
}

// resolve returns a path if it names a file or a directory, a glob if it matches or begins the names of some, or else "".
func (s *pathSearch) resolve(name string) string {
	s.lookups++
	if info, err := s.sources.StatHost(name); err == nil {
		if info.IsDir() || info.Mode().IsRegular() {
			return name
		}
		return ""
	}
	end := strings.IndexAny(name+"*", patternStartsAt)
	dir, prefix := path.Split(name[:end])
	if slices.Contains(standardDirs, path.Clean(dir)) && (prefix == "" || dir == "/" || dir == "/home/") {
		return ""
	}
	pattern, glob := prefix+"*", name[:end]+"*"
	if strings.ContainsAny(name, "*?[") && !strings.ContainsAny(name, "{%$") {
		pattern, _, _ = strings.Cut(name[len(dir):], "/")
		glob = name
	}
	for _, entry := range s.names(dir) {
		if ok, _ := path.Match(pattern, entry); ok && !s.hashed()[dir+entry] { // none if it is malformed
			return glob
		}
	}
	return ""
}

// names returns the first names in a directory.
func (s *pathSearch) names(dir string) []string {
	if _, known := s.dirs[dir]; !known && len(s.dirs) < maxListedDirs {
		if names := readNames(s.sources, dir, maxTextEntries); names != nil {
			s.dirs[dir] = names
		}
	}
	s.lookups += len(s.dirs[dir]) / 64 // matching so many names takes about as long as a lookup
	return s.dirs[dir]
}

// readNames returns up to limit names in a directory of the node, or all for 0.
func readNames(sources source.Config, dir string, limit int) []string {
	f, err := sources.OpenHost(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()  // only read
	names, _ := f.Readdirnames(limit) // the task cannot read it either
	return names
}

// ignores reports whether a path belongs to the operating system, or is compared.
func (s *pathSearch) ignores(name string) bool {
	whole := s.job.Split == nil || s.job.Split.Columns() != nil
	return isSystemPath(name) || slices.Contains(standardDirs, name) || isMounted(s.job, name) ||
		slices.ContainsFunc(s.job.Inputs, func(in sheaf.Input) bool {
			_, within := source.TreePath(in, name)
			return within && (whole || in.Broadcast)
		}) || s.hashed()[name]
}

// warnTexts warns about the first data of the node in the texts that a job is sent or names.
func (p *programScanner) warnTexts() {
	s := newPathSearch(p.job, p.sources, func() map[string]bool { return p.hashed })
	for _, text := range p.texts {
		s.searchFile(text, p.inVersionManager)
	}
	if s.found != "" {
		p.warn(untrackedWarning, s.found)
	}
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

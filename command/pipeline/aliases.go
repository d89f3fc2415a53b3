package pipeline

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// maxAliasEntries limits how many directory entries of an input the search for aliases reads. The search is breadth-first, so it finds
// links near the root of a large input.
const maxAliasEntries = 2000

// warnAliases warns about splits that take the same files twice: by their own names, and through a link to their directory, such as
// "latest". Invalid jobs and inputs are skipped, because the submission reports them.
func (l *Local) warnAliases() {
	for _, job := range l.jobs {
		if !splitsByGlob(job) {
			continue
		}
		rule, err := shard.Compile(job)
		if err != nil {
			continue
		}
		for _, in := range job.WithoutBroadcasts().Inputs {
			link := findAlias(rule, in)
			if link != "" {
				l.UI.Warnf("job %q reads files twice: by their own names, and through the link %q\n"+
					"write a glob that matches only one of the names, or move the link out of input %q", job.Name, link, in.Name)
			}
		}
	}
}

func splitsByGlob(job *sheaf.Job) bool {
	split := job.Split
	if split == nil || split.Glob == "" {
		return false
	}
	return split.Rows == nil && split.Columns() == nil
}

// findAlias returns the path of a link through which rule reads files of the input a second time, or "" if it finds none.
func findAlias(rule *shard.Rule, in sheaf.Input) string {
	dir, ok := localPath(in.Source)
	if !ok {
		return ""
	}
	root, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return ""
	}
	s := aliasSearch{rule: rule, root: root, mount: in.Mount, budget: maxAliasEntries}
	link := s.walk(".", s.mayHaveAlias, s.isAlias)
	if link == "" {
		return ""
	}
	return shortPath(filepath.Join(dir, link))
}

// aliasSearch searches one input for a link to one of its own directories. All names are relative to root.
type aliasSearch struct {
	rule   *shard.Rule
	root   string // the input's directory, with links resolved
	mount  string // where tasks see root
	budget int    // how many more entries may be read
}

// mayHaveAlias reports whether the rule looks into dir. A directory that is itself one item is not searched.
func (s *aliasSearch) mayHaveAlias(dir string) bool {
	return s.descends(dir) && !s.rule.Encloses(s.mounted(dir))
}

func (s *aliasSearch) descends(dir string) bool { return s.rule.Descend(s.mounted(dir)) }

// isAlias reports whether an entry is a link to a directory in which the rule reads a file under both names.
func (s *aliasSearch) isAlias(link string, e fs.DirEntry) bool {
	if e.Type() != fs.ModeSymlink || !s.descends(link) {
		return false
	}
	target, ok := s.resolve(link)
	if !ok {
		return false
	}
	isReadTwice := func(file string, _ fs.DirEntry) bool {
		throughLink := link + strings.TrimPrefix(file, target)
		return s.rule.Reads(s.mounted(file)) && s.rule.Reads(s.mounted(throughLink))
	}
	return s.walk(target, s.descends, isReadTwice) != ""
}

// resolve returns the target of a link, if that is inside the input. A link to one of its own parents does not count, because a
// listing does not follow cycles.
func (s *aliasSearch) resolve(link string) (target string, ok bool) {
	host, err := filepath.EvalSymlinks(filepath.Join(s.root, link))
	if err != nil {
		return "", false
	}
	target, err = filepath.Rel(s.root, host)
	if err != nil || !filepath.IsLocal(target) {
		return "", false
	}
	target = filepath.ToSlash(target)
	isCycle := target == "." || sheaf.PathWithin("/"+link, "/"+target)
	return target, !isCycle
}

func (s *aliasSearch) mounted(name string) string { return path.Join(s.mount, name) }

// walk searches dir breadth-first, and returns the first entry other than a directory that matches, or "".
func (s *aliasSearch) walk(dir string, enter func(dir string) bool, matches func(name string, e fs.DirEntry) bool) string {
	queue := []string{dir}
	for len(queue) > 0 && s.budget > 0 {
		dir, queue = queue[0], queue[1:]
		if !enter(dir) {
			continue
		}
		for _, e := range s.readDir(dir) {
			name := path.Join(dir, e.Name())
			if e.IsDir() {
				queue = append(queue, name)
			} else if matches(name, e) {
				return name
			}
		}
	}
	return ""
}

// readDir reads a directory with up to half of the budget, so that some is left for the target of a link. It ignores errors, which the
// listing of the input reports.
func (s *aliasSearch) readDir(dir string) []fs.DirEntry {
	host := filepath.Join(s.root, dir)
	if info, err := os.Stat(host); err != nil || !info.IsDir() {
		return nil
	}
	f, err := os.Open(host)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(max(1, s.budget/2))
	s.budget -= len(entries)
	return entries
}

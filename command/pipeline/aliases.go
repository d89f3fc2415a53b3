package pipeline

import (
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// maxAliasEntries bounds the directory entries of an input that are searched for a second name of its files. The nearest come first.
const maxAliasEntries = 2000

// warnAliases warns of the splits that take files both by their own names and through a link to a directory, such as "latest".
func (l *Local) warnAliases() {
	cwd, _ := os.Getwd() // without it, paths stay absolute
	for _, job := range l.jobs {
		if job.Split == nil || job.Split.Glob == "" || job.Split.Rows != nil || job.Split.Columns() != nil {
			continue
		}
		rule, err := shard.Compile(job)
		if err != nil { // the submission reports it
			continue
		}
		for _, in := range job.WithoutBroadcasts().Inputs {
			source, err := url.Parse(in.Source)
			if err != nil || source.Scheme != "file" {
				continue
			}
			root, err := filepath.EvalSymlinks(source.Path)
			if err != nil { // likewise
				continue
			}
			s := aliasSearch{rule: rule, root: root, mount: in.Mount, budget: maxAliasEntries}
			if name := s.find(); name != "" {
				link := filepath.Join(source.Path, name)
				if short, err := filepath.Rel(cwd, link); err == nil && filepath.IsLocal(short) {
					link = short
				}
				l.UI.Warnf("job %q reads files twice: by their own names, and through the link %q\n"+
					"write a glob that matches only one of the names, or move the link out of input %q", job.Name, link, in.Name)
			}
		}
	}
}

// aliasSearch searches an input. Its names are relative to root, which has no links.
type aliasSearch struct {
	rule        *shard.Rule
	root, mount string
	budget      int
}

// find returns a link to a directory of the input in which the rule reads a file under both names, or "".
func (s *aliasSearch) find() string {
	enter := func(dir string) bool { return s.rule.Descend(s.mounted(dir)) && !s.rule.Encloses(s.mounted(dir)) }
	return s.walk(".", enter, func(link string, e fs.DirEntry) bool {
		if e.Type() != fs.ModeSymlink || !s.rule.Descend(s.mounted(link)) {
			return false
		}
		host, err := filepath.EvalSymlinks(filepath.Join(s.root, link))
		if err != nil {
			return false
		}
		target, err := filepath.Rel(s.root, host)
		target = filepath.ToSlash(target)
		if err != nil || !filepath.IsLocal(target) || target == "." ||
			sheaf.PathWithin("/"+link, "/"+target) { // cycles are not followed
			return false
		}
		return s.walk(target, func(dir string) bool { return s.rule.Descend(s.mounted(dir)) }, func(file string, _ fs.DirEntry) bool {
			return s.rule.Reads(s.mounted(file)) && s.rule.Reads(s.mounted(link+file[len(target):]))
		}) != ""
	})
}

func (s *aliasSearch) mounted(name string) string { return path.Join(s.mount, name) }

// walk returns the nearest entry below dir that is no directory and that matches, or "".
func (s *aliasSearch) walk(dir string, enter func(dir string) bool, matches func(name string, e fs.DirEntry) bool) string {
	for dirs := []string{dir}; len(dirs) > 0 && s.budget > 0; dirs = dirs[1:] {
		host := filepath.Join(s.root, dirs[0])
		if info, err := os.Stat(host); err != nil || !info.IsDir() || !enter(dirs[0]) {
			continue
		}
		f, err := os.Open(host)
		if err != nil {
			continue
		}
		entries, _ := f.ReadDir(max(1, s.budget/2)) // the rest is for the target of a link; the listing reports errors
		_ = f.Close()                               // only read
		s.budget -= len(entries)
		for _, e := range entries {
			if name := path.Join(dirs[0], e.Name()); e.IsDir() {
				dirs = append(dirs, name)
			} else if matches(name, e) {
				return name
			}
		}
	}
	return ""
}

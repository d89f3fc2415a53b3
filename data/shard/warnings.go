package shard

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// examples is how many paths a message gives as examples.
const examples = 3

// sample counts paths and keeps the first few.
type sample struct {
	n     int64
	first []string
}

func (s *sample) add(path string) {
	if s.n++; s.n <= examples {
		s.first = append(s.first, strings.Clone(path))
	}
}

// String returns the kept paths, escaped, with a mark if there are more.
func (s *sample) String() string {
	var b strings.Builder
	for i, p := range s.first {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%q", p)
	}
	if s.n > examples {
		b.WriteString(", …")
	}
	return b.String()
}

// seen collects information about a listing for warnings and errors.
type seen struct {
	rule       *Rule
	files      sample
	dirs       sample
	dirLinks   sample // links to directories that match or may contain matches; they are not followed
	away       sample // links out of the source whose targets may match or contain matches
	otherKind  sample // matched, but of a kind that the rule excludes
	normalised sample // matched only in NFC form
	macOS      sample // matched macOS metadata
	archived   sample // matched, or inside a matched directory, and in an archive storage class
	inner      sample // matches inside a matched directory
	outer      string // the first of these directories
}

func (s *seen) entry(e *sheaf.Entry) {
	switch e.Kind {
	case sheaf.EntryFile:
		s.files.add(e.Path)
	case sheaf.EntryDir:
		s.dirs.add(e.Path)
	}
}

// used records an entry that a task will read.
func (s *seen) used(e *sheaf.Entry) {
	if e.Archived {
		s.archived.add(e.Path)
	}
}

// passedBy records a link that does not match itself but may lead to a directory with matches.
func (s *seen) passedBy(e *sheaf.Entry) {
	if e.Kind == sheaf.EntryEscape {
		s.away.add(e.Path)
	} else {
		s.dirLinks.add(e.Path)
	}
}

// appleDouble reports whether a file name is that of macOS metadata, which macOS writes next to files on foreign
// disks and in archives.
func appleDouble(file string) bool {
	return strings.HasPrefix(file[strings.LastIndexByte(file, '/')+1:], "._")
}

func (s *seen) nested(path, dir string) {
	if s.inner.add(path); s.outer == "" {
		s.outer = strings.Clone(dir)
	}
}

// pattern describes the rule's glob and base.
func (s *seen) pattern() string { return fmt.Sprintf("glob %q below %q", s.rule.text, s.rule.base) }

// warnings returns the warnings for a successful split.
func (s *seen) warnings(dropped int64) []string {
	var w []string
	add := func(n int64, format string, args ...any) {
		if n > 0 {
			w = append(w, fmt.Sprintf(format, args...))
		}
	}
	add(int64(len(s.rule.outside)), "base_path %q leaves out all files of %s", s.rule.base, strings.Join(s.rule.outside, ", "))
	add(s.inner.n, "%s inside matched directories and go with them: %s in %q",
		count(s.inner.n, "match lies", "matches lie"), &s.inner, s.outer)
	add(s.dirLinks.n, "%s not followed: %s", count(s.dirLinks.n, "link to a directory was", "links to directories were"), &s.dirLinks)
	add(s.away.n, "%s not followed: %s; make the target an input of its own, or copy it into this one",
		count(s.away.n, "link out of the source was", "links out of the source were"), &s.away)
	add(s.normalised.n, "%s by the composed (NFC) form of the name, not byte for byte: %s",
		count(s.normalised.n, "path was matched", "paths were matched"), &s.normalised)
	add(s.macOS.n, "%s macOS metadata, not data: %s; a glob such as /**/[!.]* excludes them",
		count(s.macOS.n, "matched file is", "matched files are"), &s.macOS)
	add(s.archived.n, "%s archived and cannot be read unless restored: %s; use aws s3api restore-object, or a glob that excludes them",
		count(s.archived.n, "object is", "objects are"), &s.archived)
	add(dropped, "%s no group and dropped", count(dropped, "matched path was in", "matched paths were in"))
	return w
}

// nothing returns the error for a split without atoms.
func (s *seen) nothing(dropped int64) error {
	e := &sheaf.Error{Class: sheaf.Invalid, Field: s.rule.field + ".glob", Hint: "correct glob or base_path, or set allow_empty = true"}
	was := fmt.Sprintf("%s and %s were listed", count(s.files.n, "file", "files"), count(s.dirs.n, "directory", "directories"))
	var like []string
	if s.files.n > 0 {
		like = append(like, "files such as "+s.files.String())
	}
	if s.dirs.n > 0 {
		like = append(like, "directories such as "+s.dirs.String())
	}
	if len(like) > 0 {
		was += " (" + strings.Join(like, "; ") + ")"
	}
	switch {
	case dropped > 0:
		e.Field = "split.group_by"
		e.Msg = fmt.Sprintf("%s matched %s, and group_by %q put none of them into a group",
			s.pattern(), count(dropped, "path", "paths"), s.rule.groupBy)
		e.Hint = `correct group_by, which sees paths below the base as in "/2022/a.jpg", or set group_rest = "keep"`
	case s.otherKind.n > 0:
		kind, other := "files", "directories"
		if s.rule.dirs {
			kind, other = other, kind
		}
		e.Field = s.rule.field + ".match"
		e.Msg = fmt.Sprintf("%s takes %s only and matched none, but %s: %s",
			s.pattern(), kind, count(s.otherKind.n, "other path", "other paths"), &s.otherKind)
		e.Hint = fmt.Sprintf(`set match = %q to take %s`, sheaf.MatchAny, other)
		if s.rule.glob.dirsOnly {
			e.Hint = "leave out the slash at the end of the glob to take " + other
		}
	case s.dirLinks.n > 0:
		e.Msg = fmt.Sprintf("%s matched nothing but %s, which %s not followed: %s",
			s.pattern(), count(s.dirLinks.n, "link to a directory", "links to directories"), isAre(s.dirLinks.n), &s.dirLinks)
		e.Hint = "add the linked directory as an input of its own"
	default:
		e.Msg = fmt.Sprintf("%s matched nothing: %s", s.pattern(), was)
	}
	return e
}

func isAre(n int64) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// count returns a number with its noun.
func count(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

package shard

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
)

// maxExamples is how many paths a message gives as examples.
const maxExamples = 3

// sample counts paths and keeps the first few.
type sample struct {
	n     int64
	first []string
}

func (s *sample) add(path string) {
	s.n++
	if s.n <= maxExamples {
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
	if s.n > maxExamples {
		b.WriteString(", …")
	}
	return b.String()
}

// diagnostics collects information about a listing for warnings and errors.
type diagnostics struct {
	rule          *Rule
	files         sample
	dirs          sample
	unexamined    sample // names whose kind the source has not looked up, because they cannot match
	dirLinks      sample // links to directories that match or may contain matches; they are not followed
	escapingLinks sample // links out of the source whose targets may match or contain matches
	danglingLinks sample // likewise, but their targets are missing
	otherKind     sample // matched, but of a kind that the rule excludes
	normalized    sample // matched only in NFC form
	macOS         sample // matched macOS metadata
	hidden        sample // see isHidden
	archived      sample // matched, or inside a matched directory, and in an archive storage class
	nestedMatches sample // matches inside a matched directory
	nestingDir    string // the first of these directories
}

func (s *diagnostics) recordListed(e *sheaf.Entry) {
	switch e.Kind {
	case sheaf.EntryFile:
		s.files.add(e.Path)
	case sheaf.EntryDir:
		s.dirs.add(e.Path)
	case 0:
		s.unexamined.add(e.Path)
	}
}

// recordUsed records an entry that a task will read.
func (s *diagnostics) recordUsed(e *sheaf.Entry) {
	if e.Archived {
		s.archived.add(e.Path)
	}
}

// recordSkippedLink records a link that may lead to a directory which matches or contains matches.
func (s *diagnostics) recordSkippedLink(e *sheaf.Entry) {
	switch e.Kind {
	case sheaf.EntryEscape:
		s.escapingLinks.add(e.Path)
	case sheaf.EntryDangling:
		s.danglingLinks.add(e.Path)
	default:
		s.dirLinks.add(e.Path)
	}
}

// isAppleDouble reports whether a file name is that of macOS metadata, which macOS writes next to files on foreign
// disks and in archives.
func isAppleDouble(file string) bool {
	return strings.HasPrefix(file[strings.LastIndexByte(file, '/')+1:], "._")
}

// isHidden reports whether a match has a name with a leading dot that neither its mount, the base nor the glob spells out.
func (r *Rule) isHidden(e *sheaf.Entry) bool {
	if !strings.Contains(e.Path, "/.") {
		return false
	}
	start := len(r.base)
	if e.Input >= 0 {
		start = max(start, len(r.inputs[e.Input].Mount))
	}
	for name := range strings.SplitSeq(e.Path[min(start, len(e.Path)):], "/") {
		spells := func(s glob.Segment) bool {
			return s.Match(name) && slices.ContainsFunc(s.Starts(), func(start string) bool { return strings.HasPrefix(start, ".") })
		}
		if strings.HasPrefix(name, ".") &&
			!slices.ContainsFunc(r.glob.Patterns, func(p []glob.Segment) bool { return slices.ContainsFunc(p, spells) }) {
			return true
		}
	}
	return false
}

func (s *diagnostics) recordNested(path, dir string) {
	s.nestedMatches.add(path)
	if s.nestingDir == "" {
		s.nestingDir = strings.Clone(dir)
	}
}

// pattern describes the rule's glob and base.
func (s *diagnostics) pattern() string {
	return fmt.Sprintf("glob %q below %q", s.rule.globText, s.rule.base)
}

// warnings returns the warnings for a successful split.
func (s *diagnostics) warnings(numDropped int64) []string {
	var w []string
	add := func(n int64, format string, args ...any) {
		if n > 0 {
			w = append(w, fmt.Sprintf(format, args...))
		}
	}
	add(int64(len(s.rule.inputsOutsideBase)), "base_path %q leaves out all files of %s",
		s.rule.base, strings.Join(s.rule.inputsOutsideBase, ", "))
	add(s.nestedMatches.n, "%s inside matched directories and included with them: %s in %q",
		pluralize(s.nestedMatches.n, "match is", "matches are"), &s.nestedMatches, s.nestingDir)
	add(s.dirLinks.n, "%s not followed: %s; clusters follow none, and a local pipeline none that forms a cycle or leads to its results "+
		"or state; if tasks need the files, make their directory an input",
		pluralize(s.dirLinks.n, "link to a directory was", "links to directories were"), &s.dirLinks)
	add(s.escapingLinks.n, "%s not followed: %s; make the target an input of its own, or copy it into this one",
		pluralize(s.escapingLinks.n, "link out of the source was", "links out of the source were"), &s.escapingLinks)
	add(s.danglingLinks.n, "%s skipped: %s; restore the target, or remove the link",
		pluralize(s.danglingLinks.n, "dangling link was", "dangling links were"), &s.danglingLinks)
	add(s.normalized.n, "%s by the composed (NFC) form of the name, not byte for byte: %s",
		pluralize(s.normalized.n, "path was matched", "paths were matched"), &s.normalized)
	add(s.macOS.n, "%s macOS metadata, not data: %s; a glob such as /**/[!.]* excludes them",
		pluralize(s.macOS.n, "matched file is", "matched files are"), &s.macOS)
	add(s.hidden.n, "%s hidden or in a hidden directory: %s; to exclude them, write [!.]* for * in the glob, "+
		"and {,[!.]*/,[!.]*/[!.]*/} for **/ (up to 2 levels)", pluralize(s.hidden.n, "match is", "matches are"), &s.hidden)
	add(s.archived.n, "%s archived and cannot be read unless restored: %s; use aws s3api restore-object, or a glob that excludes them",
		pluralize(s.archived.n, "object is", "objects are"), &s.archived)
	if s.rule.warnOfDirs {
		add(s.otherKind.n, "%s skipped, because records cuts only files: %s; %s",
			pluralize(s.otherKind.n, "matched directory was", "matched directories were"), &s.otherKind, s.deepGlobHint())
	}
	add(numDropped, "%s no group and dropped", pluralize(numDropped, "matched path was in", "matched paths were in"))
	return w
}

// deepGlobHint names the glob that also matches the files in matched directories.
func (s *diagnostics) deepGlobHint() string {
	if dir, ok := strings.CutSuffix("/"+strings.TrimPrefix(s.rule.globText, "/"), "/*"); ok {
		return fmt.Sprintf("the glob %q includes the files in directories", dir+"/**")
	}
	return fmt.Sprintf("the glob %q matches the files in directories", s.rule.globText+"/**")
}

// emptyError returns the error for a split without atoms.
func (s *diagnostics) emptyError(numDropped int64) error {
	e := &sheaf.Error{Class: sheaf.Invalid, Field: s.rule.field + ".glob", Hint: "correct glob or base_path, or set allow_empty = true"}
	listed := fmt.Sprintf("%s and %s were listed", pluralize(s.files.n, "file", "files"), pluralize(s.dirs.n, "directory", "directories"))
	var examples []string
	if s.files.n > 0 {
		examples = append(examples, "files such as "+s.files.String())
	}
	if s.dirs.n > 0 {
		examples = append(examples, "directories such as "+s.dirs.String())
	}
	if s.unexamined.n > 0 {
		examples = append(examples, pluralize(s.unexamined.n, "other name", "other names")+", such as "+s.unexamined.String())
	}
	if len(examples) > 0 {
		listed += " (" + strings.Join(examples, "; ") + ")"
	}
	switch {
	case numDropped > 0:
		e.Field = "split.group_by"
		e.Msg = fmt.Sprintf("%s matched %s, and group_by %q put none of them into a group",
			s.pattern(), pluralize(numDropped, "path", "paths"), s.rule.groupBy)
		e.Hint = `correct group_by, which sees paths below the base as in "/2022/a.jpg", or set group_rest = "keep"`
	case s.dirLinks.n > 0:
		e.Msg = fmt.Sprintf("%s matched nothing but %s, which %s not followed: %s",
			s.pattern(), pluralize(s.dirLinks.n, "link to a directory", "links to directories"), isAre(s.dirLinks.n), &s.dirLinks)
		e.Hint = "add the linked directory as an input of its own"
	case s.escapingLinks.n > 0:
		e.Msg = fmt.Sprintf("%s matched nothing, and %s not followed: %s", s.pattern(),
			pluralize(s.escapingLinks.n, "link out of the source was", "links out of the source were"), &s.escapingLinks)
		e.Hint = "correct the glob, or set the source to a copy without links: cp -RLp SOURCE COPY"
	case s.danglingLinks.n > 0:
		e.Msg = fmt.Sprintf("%s matched nothing, and %s skipped: %s", s.pattern(),
			pluralize(s.danglingLinks.n, "dangling link was", "dangling links were"), &s.danglingLinks)
		e.Hint = "restore the target, or correct the glob"
	case s.otherKind.n > 0:
		kind, other := "files", "directories"
		if s.rule.dirs {
			kind, other = other, kind
		}
		e.Field = s.rule.field + ".match"
		e.Msg = fmt.Sprintf("%s takes %s only and matched none, but %s: %s",
			s.pattern(), kind, pluralize(s.otherKind.n, "other path", "other paths"), &s.otherKind)
		e.Hint = fmt.Sprintf(`set match = %q to take %s`, sheaf.MatchAny, other)
		if s.rule.warnOfDirs {
			e.Field, e.Hint = s.rule.field+".glob", s.deepGlobHint()
		}
		if s.rule.glob.DirsOnly {
			e.Hint = "leave out the slash at the end of the glob to take " + other
		}
	default:
		e.Msg = fmt.Sprintf("%s matched nothing: %s", s.pattern(), listed)
	}
	if s.rule.hasSeveralRoots && numDropped == 0 {
		e.Hint = "with several inputs, the glob starts above them all: write broadcast = true in those that every task reads whole; or " +
			e.Hint
	}
	return e
}

func isAre(n int64) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// pluralize returns a number with its noun.
func pluralize(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

package shard

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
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
	secondNames   sample // links to directories whose files are taken anyway
	otherKind     sample // matched, but of a kind that the rule excludes
	normalized    sample // matched only in NFC form
	macOS         sample // matched macOS metadata
	skipped       sample // hidden names that a wildcard would otherwise match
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

// isAppleDouble reports whether a file name is that of macOS metadata, which macOS writes next to files on foreign
// disks and in archives.
func isAppleDouble(file string) bool {
	return strings.HasPrefix(file[strings.LastIndexByte(file, '/')+1:], "._")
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
	add(s.secondNames.n, "%s ignored, because the glob takes the same files by their own names: %s",
		pluralize(s.secondNames.n, "link to a directory was", "links to directories were"), &s.secondNames)
	add(s.normalized.n, "%s by the composed (NFC) form of the name, not byte for byte: %s",
		pluralize(s.normalized.n, "path was matched", "paths were matched"), &s.normalized)
	add(s.macOS.n, "%s macOS metadata, not data: %s; skip_hidden = true excludes them",
		pluralize(s.macOS.n, "matched file is", "matched files are"), &s.macOS)
	add(s.skipped.n, "%s skipped, as in a shell: %s; write skip_hidden = false to take them, or true to confirm",
		pluralize(s.skipped.n, "hidden name was", "hidden names were"), &s.skipped)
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
	case s.secondNames.n > 0:
		e.Msg = fmt.Sprintf("%s matched nothing, and ignored %s: %s",
			s.pattern(), pluralize(s.secondNames.n, "link to a directory", "links to directories"), &s.secondNames)
	case s.skipped.n > 0:
		e.Msg = fmt.Sprintf("%s matched nothing, and skipped the hidden %s", s.pattern(), &s.skipped)
		e.Hint = "write skip_hidden = false to take them; or " + e.Hint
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

// pluralize returns a number with its noun.
func pluralize(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

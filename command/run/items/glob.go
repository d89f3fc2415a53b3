package items

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/pattern"
	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// readDirBatch is the number of directory entries in memory at a time.
	readDirBatch = 1024
	// maxWarnings limits the unreadable directories and the links that are named.
	maxWarnings = 5
)

func isGlob(s string) bool { return strings.ContainsAny(s, `*?[{\`) }

// segment is the part of a glob between two slashes.
type segment struct {
	literal string
	match   func(name string) bool // nil for a literal and for **
	deep    bool                   // **
}

// walker finds the matches of a glob.
type walker struct {
	list     *List
	out      *outDir
	dirsOnly bool

	skipped, outside []string // links that ** has not followed, and those that have led it out of its directory

	sawOut bool     // why there may be no match
	dirs   []string // those that match, but are no items
}

// expand appends the matches of a glob, in the shell's order for each alternative of its braces.
func (l *List) expand(ctx context.Context, glob string, out *outDir) error {
	w := &walker{list: l, out: out}
	word := &syntax.Word{Parts: []syntax.WordPart{&syntax.Lit{Value: glob}}}
	syntax.SplitBraces(word)
	before, prefix := len(l.values), fixedPrefix(glob)
	bounds := []int{before}
	for alternative, err := range expand.BracesSeq(nil, word) {
		if err == nil {
			err = w.expand(ctx, alternative.Lit())
		}
		if _, ok := errors.AsType[*sheaf.Error](err); ok || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		} else if err != nil {
			return sheaf.Invalid.Errorf("invalid glob %q: %v", glob, err).WithHint(`write \[ and \{ for the characters themselves`)
		}
		bounds = append(bounds, len(l.values))
	}
	order := ShellOrder(ctx, l.values[before:])
	for i, end := range bounds[1:] {
		slices.SortFunc(l.values[bounds[i]:end], order)
	}
	l.skips = slices.Grow(l.skips, len(l.values)-before)
	for m := before; m < len(l.values); m++ {
		path := GuardDash(l.values[m])
		l.skips = append(l.skips, uint16(len(prefix)+len(path)-len(l.values[m])))
		l.values[m] = path
	}
	if len(l.values) > before {
		l.noteDirs(glob, w.dirs)
		w.warnLinks(glob)
		return nil
	}
	e := sheaf.Invalid.Errorf("%q matches nothing", glob)
	literal := glob // up to the end of the last name with a bracket
	if i := strings.LastIndexByte(glob, '['); i >= 0 {
		name, _, _ := strings.Cut(glob[i:], "/")
		literal = glob[:i] + name
	}
	switch {
	case strings.Contains(literal, "[") && exists(literal):
		return e.WithHint("[...] matches one of the characters within; for the brackets themselves, write " +
			output.ShellQuote(strings.ReplaceAll(literal, "[", `\[`)+glob[len(literal):]))
	case w.sawOut:
		return e.WithHint("globs never match below -o: choose a directory for -o that does not contain the items")
	case len(w.dirs) > 0:
		return e.WithHint(fmt.Sprintf("it matches only directories: write %s for them, or %s for their files",
			output.ShellQuote(glob+"/"), output.ShellQuote(glob+"/**")))
	case len(l.Warnings) > 0:
		return e.WithHint(l.Warnings[len(l.Warnings)-1])
	case prefix != "" && !exists(prefix):
		return e.WithHint(fmt.Sprintf("there is no directory %q", prefix))
	}
	return e.WithHint("* matches neither a slash nor a leading dot; **/ matches any number of directories")
}

// noteDirs says that a glob has skipped directories, which a shell would pass on. With ** or another argument for them, that is meant.
func (l *List) noteDirs(glob string, dirs []string) {
	if len(dirs) == 0 || strings.Contains(glob, "**") || slices.ContainsFunc(l.options.Args, func(arg string) bool {
		return strings.HasPrefix(arg, fixedPrefix(glob)) && strings.Count(arg, "/") > strings.Count(glob, "/")
	}) {
		return
	}
	noun := "directories, such as"
	if len(dirs) == 1 {
		noun = "directory,"
	}
	l.Notes = append(l.Notes, fmt.Sprintf("%s takes only files and skips %s %s %q; for directories, add %s", output.ShellQuote(glob),
		output.Comma(len(dirs)), noun, slices.Min(dirs), output.ShellQuote(glob+"/")))
}

// fixedPrefix returns the directories at the start of a glob that have no wildcard, with the last slash.
func fixedPrefix(glob string) string {
	var b strings.Builder
	for i := 0; i < len(glob) && !strings.ContainsRune("*?[{", rune(glob[i])); i++ {
		if glob[i] == '\\' && i+1 < len(glob) {
			i++
		}
		b.WriteByte(glob[i])
	}
	return b.String()[:strings.LastIndexByte(b.String(), '/')+1]
}

// expand appends the matches of a glob without braces.
func (w *walker) expand(ctx context.Context, glob string) error {
	w.dirsOnly = strings.HasSuffix(glob, "/")
	var segments []segment
	for part := range strings.SplitSeq(strings.TrimRight(glob, "/"), "/") {
		s, err := parseSegment(part)
		if err != nil {
			return err
		}
		if !s.deep || len(segments) == 0 || !segments[len(segments)-1].deep {
			segments = append(segments, s)
		}
	}
	if segments[len(segments)-1].deep {
		all, _ := parseSegment("*") // it is valid
		segments = append(segments, all)
	}
	before := len(w.list.values)
	err := w.walk(ctx, "", segments)
	slices.Sort(w.list.values[before:])
	return err
}

var escapedCharacter = regexp.MustCompile(`(?s)\\(.)`)

func parseSegment(part string) (segment, error) {
	if part == "**" {
		return segment{deep: true}, nil
	}
	if !pattern.HasMeta(part, 0) {
		return segment{literal: escapedCharacter.ReplaceAllString(part, "$1")}, nil
	}
	if suffix, ok := strings.CutPrefix(part, "*"); ok && !isGlob(suffix) { // the usual case, ten times faster
		return segment{match: func(name string) bool { return name[0] != '.' && strings.HasSuffix(name, suffix) }}, nil
	}
	expr, err := pattern.Regexp(part, pattern.EntireString)
	if err != nil {
		return segment{}, err
	}
	re, err := regexp.Compile(expr)
	dot := strings.HasPrefix(part, ".") || strings.HasPrefix(part, `\.`)
	return segment{match: func(name string) bool { return (dot || name[0] != '.') && re.MatchString(name) }}, err
}

// walk matches segments in dir, which is empty or ends with a slash.
func (w *walker) walk(ctx context.Context, dir string, segments []segment) error {
	s := segments[0]
	if s.deep {
		return w.descend(ctx, dir, segments)
	} else if s.match != nil {
		return w.scan(ctx, dir, "", segments, nil)
	}
	if len(segments) > 1 {
		return w.walk(ctx, dir+s.literal+"/", segments[1:])
	}
	info, err := os.Lstat(dir + s.literal)
	if err != nil {
		w.warn(dir, err)
		return nil
	}
	if w.skipOut(dir + s.literal) {
		return nil
	}
	return w.add(dir, s.literal, info.Mode())
}

// scan reads a directory once, for a wildcard or, with d, for ** and the segment after it. Behind a link, resolved is its real path.
func (w *walker) scan(ctx context.Context, dir, resolved string, segments []segment, d *descent) error {
	if w.skipOut(dir + ".") {
		return nil
	}
	rest := segments
	if d != nil {
		if first, ok := d.roots[resolved]; ok {
			d.again = append(d.again, [2]string{dir, first})
			return nil
		}
		rest = segments[1:]
	}
	var subdirs, matched []string // entered after the directory is closed
	err := w.eachEntry(ctx, dir, func(name string, mode fs.FileMode) error {
		switch {
		case d == nil || name[0] == '.':
		case mode.IsDir():
			subdirs = append(subdirs, name)
		case isDir(dir, name, mode):
			d.links = append(d.links, dir+name+"/")
		}
		switch {
		case rest[0].match == nil || !rest[0].match(name):
		case len(rest) == 1:
			return w.add(dir, name, mode)
		case isDir(dir, name, mode):
			matched = append(matched, name)
		}
		return nil
	})
	if err == nil && rest[0].match == nil {
		err = w.walk(ctx, dir, rest)
	}
	for i := 0; err == nil && i < len(matched); i++ {
		err = w.walk(ctx, dir+matched[i]+"/", rest[1:])
	}
	for i := 0; err == nil && i < len(subdirs); i++ {
		sub := ""
		if resolved != "" {
			sub = filepath.Join(resolved, subdirs[i])
		}
		err = w.scan(ctx, dir+subdirs[i]+"/", sub, segments, d)
	}
	return err
}

func (w *walker) eachEntry(ctx context.Context, dir string, yield func(name string, mode fs.FileMode) error) error {
	f, err := os.Open(dir + ".")
	if err != nil {
		w.warn(dir, err)
		return nil
	}
	defer f.Close()
	for ctx.Err() == nil {
		entries, err := f.ReadDir(readDirBatch)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return sheaf.Invalid.Errorf("cannot list %q: %v", dir, cause(err))
		}
		for _, e := range entries {
			if err := yield(e.Name(), e.Type()); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// warn reports a directory that may contain matches, but cannot be read.
func (w *walker) warn(dir string, err error) {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return
	}
	switch l := w.list; {
	case len(l.Warnings) < maxWarnings:
		l.Warnings = append(l.Warnings, fmt.Sprintf("skipped directory %q: %v", dir, cause(err)))
	case len(l.Warnings) == maxWarnings:
		l.Warnings = append(l.Warnings, "skipped more directories that cannot be read")
	}
}

func isDir(dir, name string, mode fs.FileMode) bool {
	if mode&fs.ModeSymlink == 0 {
		return mode.IsDir()
	}
	info, err := os.Stat(dir + name)
	return err == nil && info.IsDir()
}

// skipOut reports whether a path is -o or is below it.
func (w *walker) skipOut(path string) bool {
	skip := w.out != nil && w.out.contains(w.list.absolute(path))
	w.sawOut = w.sawOut || skip
	return skip
}

// add appends a match if it is of the right type. A broken link counts as a file, so that its task reports it.
func (w *walker) add(dir, name string, mode fs.FileMode) error {
	if isDir(dir, name, mode) != w.dirsOnly {
		if !w.dirsOnly && !w.skipOut(dir+name) {
			w.dirs = append(w.dirs, dir+name)
		}
		return nil
	}
	if !mode.IsRegular() && w.skipOut(dir+name) {
		return nil
	}
	if w.dirsOnly {
		name += "/"
	}
	l := w.list
	if len(l.values) == sheaf.MaxPartitions {
		return tooManyError()
	}
	l.values = append(l.values, l.arena.join(dir, name))
	return nil
}

package items

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

const (
	// readDirBatch is the number of directory entries in memory at a time.
	readDirBatch = 1024
	// maxWarnings limits how many unreadable directories and links the warnings name.
	maxWarnings = 5
)

func isGlob(s string) bool { return strings.ContainsAny(s, `*?[{\`) }

// walker finds the matches of a glob.
type walker struct {
	list     *List
	out      *outDir
	dirsOnly bool

	skipped []string // links that ** has not followed, because it had entered their targets already
	outside []string // links that have led ** out of its directory

	sawOut bool     // matches below -o were left out
	dirs   []string // directories that match, but are left out because the glob takes files
}

// errListing means that a directory may have more matches than were found.
var errListing = errors.New("cannot list")

// expand appends the matches of a glob, in the shell's order for each alternative of its braces.
func (l *List) expand(ctx context.Context, word string, out *outDir) error {
	w := &walker{list: l, out: out}
	first := len(l.values)
	bounds := []int{first} // of the matches of each alternative
	for alternative, err := range glob.Alternatives(word) {
		if err == nil {
			err = w.expand(ctx, alternative)
		}
		_, isExplained := errors.AsType[*sheaf.Error](err)
		if isExplained || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if err != nil {
			return sheaf.Invalid.Errorf("invalid glob %q: %v", word, err).WithHint(`write \[ and \{ for the characters themselves`)
		}
		bounds = append(bounds, len(l.values))
	}
	if len(l.values) == first {
		return sheaf.Invalid.Errorf("%q matches nothing", word).WithHint(w.noMatchHint(word))
	}
	order := ShellOrder(ctx, l.values[first:])
	for i, end := range bounds[1:] {
		slices.SortFunc(l.values[bounds[i]:end], order)
	}
	prefix := fixedPrefix(word)
	l.skips = slices.Grow(l.skips, len(l.values)-first)
	for m := first; m < len(l.values); m++ {
		path := GuardDash(l.values[m])
		guard := len(path) - len(l.values[m])
		l.skips = append(l.skips, uint16(guard+len(prefix)))
		l.values[m] = path
	}
	l.noteDirs(word, w.dirs)
	w.warnLinks(word)
	return nil
}

// noMatchHint returns the most likely reason why the walk of a glob has found nothing.
func (w *walker) noMatchHint(glob string) string {
	if bracket := strings.LastIndexByte(glob, '['); bracket >= 0 {
		name, _, _ := strings.Cut(glob[bracket:], "/")
		literal := glob[:bracket] + name
		if exists(literal) {
			escaped := strings.ReplaceAll(literal, "[", `\[`) + glob[len(literal):]
			return "[...] matches one of the characters within; for the brackets themselves, write " + phrase.ShellQuote(escaped)
		}
	}
	prefix, warnings := fixedPrefix(glob), w.list.Warnings
	switch {
	case w.sawOut:
		return "globs never match below -o: choose a directory for -o that does not contain the items"
	case len(w.dirs) > 0:
		return fmt.Sprintf("it matches only directories: write %s for them, or %s for their files",
			phrase.ShellQuote(glob+"/"), phrase.ShellQuote(glob+"/**"))
	case len(warnings) > 0:
		return warnings[len(warnings)-1]
	case prefix != "" && !exists(prefix):
		return cmp.Or(schemes.CIDHint(glob), fmt.Sprintf("there is no directory %q", prefix))
	}
	return "* matches neither a slash nor a leading dot; **/ matches any number of directories"
}

// noteDirs reports that a glob has skipped directories, which a shell would have passed on. It is silent if the glob has **, or if
// another argument reaches into those directories.
func (l *List) noteDirs(glob string, dirs []string) {
	reachesDeeper := func(arg string) bool {
		return strings.HasPrefix(arg, fixedPrefix(glob)) && strings.Count(arg, "/") > strings.Count(glob, "/")
	}
	if len(dirs) == 0 || strings.Contains(glob, "**") || slices.ContainsFunc(l.options.Args, reachesDeeper) {
		return
	}
	noun := "directories, such as"
	if len(dirs) == 1 {
		noun = "directory,"
	}
	l.Notes = append(l.Notes, fmt.Sprintf("%s takes only files and skips %s %s %q; for directories, add %s", phrase.ShellQuote(glob),
		phrase.Comma(len(dirs)), noun, slices.Min(dirs), phrase.ShellQuote(glob+"/")))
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
func (w *walker) expand(ctx context.Context, word string) error {
	w.dirsOnly = strings.HasSuffix(word, "/")
	text, err := glob.FromShell(strings.TrimRight(word, "/"))
	if err != nil {
		return err
	}
	var segments []glob.Segment
	for part := range strings.SplitSeq(text, "/") {
		s, err := glob.CompileSegment(part, glob.SkipDotfiles)
		if err != nil {
			return err
		}
		repeatsDeep := s.IsDeep && len(segments) > 0 && segments[len(segments)-1].IsDeep
		if !repeatsDeep {
			segments = append(segments, s)
		}
	}
	before := len(w.list.values)
	err = w.walk(ctx, "", segments)
	slices.Sort(w.list.values[before:])
	return err
}

// walk matches segments in dir, which is empty or ends with a slash.
func (w *walker) walk(ctx context.Context, dir string, segments []glob.Segment) error {
	if segments[0].IsDeep {
		return w.descend(ctx, dir, segments)
	}
	literal, isLiteral := segments[0].Name()
	if !isLiteral {
		return w.scan(ctx, dir, "", segments, nil)
	}
	if len(segments) > 1 {
		return w.walk(ctx, dir+literal+"/", segments[1:])
	}
	info, err := netfs.Lstat(dir + literal)
	if err != nil {
		w.warn(dir, err)
		return nil
	}
	if w.skipOut(dir + literal) {
		return nil
	}
	return w.add(dir, literal, info.Mode())
}

// scan reads a directory once, and matches segments in it. Either the first segment has a wildcard, or it is ** and d is its walk. If
// that walk has come through a link, resolved is the real path of dir.
func (w *walker) scan(ctx context.Context, dir, resolved string, segments []glob.Segment, d *descent) error {
	if w.skipOut(dir + ".") {
		return nil
	}
	rest := segments
	if d != nil {
		if first, ok := d.roots[resolved]; ok {
			d.aliases = append(d.aliases, alias{name: dir, entered: first})
			return nil
		}
		rest = segments[1:]
	}
	_, isLiteral := rest[0].Name()
	var subdirs, matched []string // they are entered after the directory is closed, to keep few files open
	err := w.eachEntry(ctx, dir, func(name string, mode fs.FileMode) error {
		switch {
		case d == nil || name[0] == '.': // only ** descends, and not into hidden directories
		case mode.IsDir():
			subdirs = append(subdirs, name)
		case isDir(dir, name, mode):
			d.links = append(d.links, dir+name+"/")
		}
		switch {
		case isLiteral || !matchesAnyForm(&rest[0], name):
		case len(rest) == 1:
			return w.add(dir, name, mode)
		case isDir(dir, name, mode):
			matched = append(matched, name)
		}
		return nil
	})
	if err == nil && isLiteral {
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

func matchesAnyForm(s *glob.Segment, name string) bool {
	composed, differs := glob.Composed(name)
	return s.Match(name) || differs && s.Match(composed)
}

func (w *walker) eachEntry(ctx context.Context, dir string, yield func(name string, mode fs.FileMode) error) error {
	f, err := netfs.Open(dir + ".")
	if err != nil {
		w.warn(dir, err)
		return nil
	}
	defer f.Close()
	for ctx.Err() == nil {
		entries, err := f.ReadDir(readDirBatch)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) { // it may have been removed meanwhile
			return nil
		} else if err != nil {
			return fmt.Errorf("%w %w", errListing, sheaf.Invalid.Errorf("%q: %v", dir, cause(err)))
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
	if filepath.Base(dir) != "lost+found" { // the file system's own
		w.list.Unreadable = append(w.list.Unreadable, filepath.Clean(dir))
	}
	switch count := len(w.list.Warnings); {
	case count < maxWarnings:
		w.list.warnf("skipped directory %q: %v", dir, cause(err))
	case count == maxWarnings:
		w.list.warnf("skipped more directories that cannot be read")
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

// SlashPath replaces the separator of Windows in a path or a glob. Where a glob has slashes or escapes a closing bracket, a backslash is
// an escape there too.
func SlashPath(arg string) string {
	hasEscapes := strings.Contains(arg, "/") || strings.Contains(arg, `\]`) || strings.Contains(arg, `\}`)
	if strings.ContainsAny(arg, "*?[{") && hasEscapes {
		return arg
	}
	return filepath.ToSlash(arg)
}

// MayComeFromStdin reports whether a command with these arguments, -rows and -sweep reads its items, or the input of its only task, from
// stdin.
func MayComeFromStdin(args []string, rows string, sweeps []string) bool {
	return rows == "-" || slices.Contains(args, "-") || len(args) == 0 && rows == "" && len(sweeps) == 0
}

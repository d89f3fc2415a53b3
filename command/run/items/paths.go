package items

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// listedPath marks, in List.skips, a path that the user has listed instead of a glob.
const listedPath = math.MaxUint16

// readArgs lists the files of globs and paths. A path that several arguments name is one item.
func (l *List) readArgs(ctx context.Context) error {
	l.Kind = Files
	out, err := l.resolveOutDir()
	if err != nil {
		return err
	}
	args := slices.Clone(l.options.Args)
	unmatched := map[int]error{}
	for i, arg := range args {
		if _, err := netfs.Lstat(arg); err != nil {
			arg = userfile.ExpandHome(arg)
			args[i] = arg
		}
		_, err := netfs.Lstat(arg)
		switch {
		case err == nil && !l.meansGlob(ctx, arg, args, out):
			l.values = append(l.values, GuardDash(arg))
			l.skips = append(l.skips, listedPath)
		case !isGlob(arg):
			unmatched[i] = sheaf.Invalid.Errorf("cannot use %q as an item: %v", arg, cause(err)).
				WithHint("name files or quoted globs before --, and the command after it; for other values use -sweep NAME=A,B")
		default:
			unmatched[i] = l.expand(ctx, arg, out)
		}
		// In a resumed run, an argument may match nothing because tasks have deleted its files. amendFiles decides that.
		// The name of a deleted file may also be an invalid glob.
		mayBeDeleted := l.options.Amend != nil && sheaf.ClassOf(unmatched[i]) == sheaf.Invalid && len(l.values) == len(l.skips) &&
			!errors.Is(unmatched[i], errListing)
		if unmatched[i] != nil && !mayBeDeleted {
			return unmatched[i]
		}
	}
	if mayRepeatPaths(l.options.Args) {
		l.dropDuplicates()
	}
	if err := l.dropStreams(); err != nil {
		return err
	}
	if l.options.Amend != nil {
		if err := l.amendFiles(args, unmatched); err != nil {
			return err
		}
	}
	return l.inspectFiles(ctx, out)
}

// Expand returns the files that some paths and globs name, as far as they are valid. outDir is -o, or "".
func Expand(ctx context.Context, args []string, outDir string) []string {
	l := &List{options: Options{OutDir: outDir}}
	out, _ := l.resolveOutDir() // then nothing is below it
	for _, arg := range args {
		if exists(arg) {
			l.values = append(l.values, arg)
		} else if isGlob(arg) {
			_ = l.expand(ctx, arg, out) // the run reports that
		}
	}
	return l.values
}

// mayRepeatPaths reports whether the arguments can match a path twice. A single glob does so only through braces or a second **.
func mayRepeatPaths(args []string) bool {
	return len(args) > 1 || strings.Contains(args[0], "{") || strings.Count(args[0], "**") > 1
}

// cause returns an error without the operation and the path.
func cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// GuardDash keeps a program from reading a path as an option.
func GuardDash(path string) string {
	if strings.HasPrefix(path, "-") {
		return "./" + path
	}
	return path
}

// dropDuplicates keeps the first of equal paths. Sorting needs a tenth of the memory of a map.
func (l *List) dropDuplicates() {
	key := func(m int32) string { return strings.TrimPrefix(l.values[m], "./") }
	order := l.sortedMembers(key)
	duplicate := make([]bool, len(order))
	for i := 1; i < len(order); i++ {
		duplicate[order[i]] = key(order[i]) == key(order[i-1])
	}
	n, warned := 0, false
	for m := range l.values {
		if !duplicate[m] {
			l.values[n], l.skips[n] = l.values[m], l.skips[m]
			n++
		} else if l.skips[m] == listedPath && !warned {
			warned = true
			l.warnf("%q is named more than once, but each path is one item", l.values[m])
		}
	}
	l.values, l.skips = l.values[:n], l.skips[:n]
}

// sortedMembers returns the members in the order of a key. Members with equal keys keep their order.
func (l *List) sortedMembers(key func(member int32) string) []int32 {
	order := make([]int32, l.memberCount())
	for m := range order {
		order[m] = int32(m)
	}
	slices.SortFunc(order, func(a, b int32) int {
		if c := strings.Compare(key(a), key(b)); c != 0 {
			return c
		}
		return int(a - b)
	})
	return order
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// detectFiles turns lines into files if all of them exist.
func (l *List) detectFiles(ctx context.Context) error {
	gone, err := l.amendLines()
	if err != nil {
		return err
	}
	missing := slices.IndexFunc(l.values, func(path string) bool {
		return ctx.Err() != nil || (!gone[path] && !exists(path))
	})
	if missing > 0 && l.options.OutDir != "" {
		l.warnf("%q is not a file, so the items are lines and {out} is the number of the line", l.values[missing])
	}
	if missing >= 0 || len(l.values) == 0 {
		return ctx.Err()
	}
	l.Kind = Files
	l.skips = slices.Repeat([]uint16{listedPath}, len(l.values))
	for m, path := range l.values {
		l.values[m] = GuardDash(path)
	}
	if err := l.dropStreams(); err != nil {
		return err
	}
	out, err := l.resolveOutDir()
	if err != nil {
		return err
	}
	return l.inspectFiles(ctx, out)
}

// inspectFiles finds what -o and -max-bytes need to know about the files.
func (l *List) inspectFiles(ctx context.Context, out *outDir) error {
	for m, path := range l.values {
		if err := ctx.Err(); err != nil {
			return err
		}
		if l.options.MaxBytes > 0 {
			l.sizes = append(l.sizes, userfile.TreeSize(path))
		}
		if l.options.OutDir == "" || l.skips[m] != listedPath {
			continue
		}
		dir := filepath.Dir(l.absolute(path))
		l.base = commonDir(cmp.Or(l.base, dir), dir)
		for _, name := range out.locate(l.absolute(path)) {
			l.inOut[name] = m
		}
	}
	return nil
}

func (l *List) absolute(path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(l.workDir, path)
}

// commonDir returns the deepest directory that contains both a and b, which are absolute and clean.
func commonDir(a, b string) string {
	for a != filepath.Dir(a) {
		if _, ok := subpath.Cut(b, a); ok {
			break
		}
		a = filepath.Dir(a)
	}
	return a
}

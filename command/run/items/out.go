package items

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// maxName is the longest name of a file in bytes on common file systems.
const maxName = 255

// outDir is the directory of -o, with links resolved. A nil outDir does not exist yet, and contains nothing.
type outDir struct {
	path string

	// The directory of the previous path, as given and with links resolved. Most paths share their directory with the one before.
	lastDir, lastResolved string
}

func (l *List) resolveOutDir() (*outDir, error) {
	if l.options.OutDir == "" {
		return nil, nil
	}
	dir, err := os.Getwd()
	if err == nil {
		l.workDir, err = filepath.EvalSymlinks(dir) // a leading .. then resolves as it does in the kernel
	}
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	l.inOut = map[string]int{}
	if path, err := filepath.EvalSymlinks(l.absolute(l.options.OutDir)); err == nil {
		return &outDir{path: path}, nil
	}
	return nil, nil
}

// contains reports whether an absolute path, or the target of its link, is the directory or is below it.
func (o *outDir) contains(path string) bool { return len(o.locate(path)) > 0 }

// locate returns the names, relative to the directory, of an absolute path and of the target of its link, as far as they are below it.
func (o *outDir) locate(path string) (names []string) {
	if o == nil {
		return nil
	}
	if dir := filepath.Dir(path); dir != o.lastDir {
		o.lastDir = dir
		o.lastResolved, _ = filepath.EvalSymlinks(dir) // "" if it is missing, which matches nothing
	}
	path = filepath.Join(o.lastResolved, filepath.Base(path))
	if name, ok := subpath.Cut(path, o.path); ok {
		names = append(names, filepath.ToSlash(name))
	}
	if _, err := os.Readlink(path); err == nil {
		target, _ := filepath.EvalSymlinks(path) // "" if the link dangles
		if name, ok := subpath.Cut(target, o.path); ok {
			names = append(names, filepath.ToSlash(name))
		}
	}
	return names
}

// Out returns an item's own path below -o, with slashes. It is "" for -o itself.
func (l *List) Out(item int) string {
	switch {
	case l.Kind == None, l.Batched() && !l.ownOut:
		return ""
	case l.sweep != nil:
		return l.sweep.Out(l.CombinationIndex(item)) + "/" + l.factor.Out(item/l.sweep.Len())
	case l.keys != nil:
		return escapeName(l.keys[item])
	case l.Kind == Pieces:
		return l.pieces[item].out
	case l.Kind == Sweep:
		return l.assignments(item, escapeName)
	case l.Kind == Objects:
		return l.values[item][l.skips[item]:]
	case l.Kind != Files:
		return strconv.Itoa(l.Number(item))
	}
	return l.fileOut(item)
}

// fileOut is Out for an item that is a path.
func (l *List) fileOut(item int) string {
	path := l.values[item]
	if l.skips[item] == listedPath {
		path, _ = subpath.Cut(l.absolute(path), l.base)
		if path == "" {
			return escapeName("/")
		}
		return filepath.ToSlash(path)
	}
	return cleanOutPath(strings.Trim(path[l.skips[item]:], "/"))
}

// cleanOutPath drops the empty and "." elements of a path, and escapes "..", so that it stays below the output directory.
func cleanOutPath(path string) string {
	mayNeedCleaning := strings.Contains(path, "./") || strings.Contains(path, "//") || strings.HasSuffix(path, ".")
	if !mayNeedCleaning { // most paths; they need no allocation
		return path
	}
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
	for i, name := range names {
		if name == ".." {
			names[i] = escapeName(name)
		}
	}
	return strings.Join(names, "/")
}

// OutHasExtension reports whether a dot in Out begins an extension. For groups, that holds if each key has the extension of its first
// file.
func (l *List) OutHasExtension() bool {
	for item, key := range l.keys {
		first, _ := l.Members(item)
		if filepath.Ext(key) != filepath.Ext(l.values[first]) {
			return false
		}
	}
	return l.Kind != Sweep && !slices.ContainsFunc(l.pieces, func(p pieceItem) bool { return pieceNumber.MatchString(p.Name) })
}

// pieceNumber matches the name of a piece of a file without an extension.
var pieceNumber = lazy.Regexp(`\.\d{6}$`)

var nameEscaper = strings.NewReplacer("/", "%2F", "..", "%2E%2E")

// escapeName turns any string into one name in a directory.
func escapeName(s string) string {
	switch s {
	case "":
		return "%00"
	case ".":
		return "%2E"
	}
	return nameEscaper.Replace(s)
}

// CheckOutputs returns an error if an output would replace an item, or if two items have the same output. output returns an item's
// path below -o. shared means that it is a directory, which several items may write to.
func (l *List) CheckOutputs(output func(item int) string, shared bool) error {
	var names arena
	paths := make([]string, l.Len())
	for i := range paths {
		path := output(i)
		if member, ok := l.inOut[path]; ok && !shared {
			return sheaf.Invalid.Errorf("the output of %q would replace the item %q", l.Name(i), cmp.Or(l.factor, l).values[member]).
				WithHint("choose a directory for -o that does not contain the items")
		}
		name := path[strings.LastIndexByte(path, '/')+1:]
		if len(name) > maxName {
			return sheaf.Invalid.Errorf("the output of %q has a name of %d bytes", l.Name(i), len(name)).WithLimitf("%d bytes", maxName).
				WithHint("shorten the values, or write them into a table for -rows, whose outputs are numbered")
		}
		paths[i] = names.join(path, "")
	}
	if shared {
		return nil
	}
	slices.Sort(paths)
	for i := 1; i < len(paths); i++ {
		if paths[i] == paths[i-1] {
			return l.conflictError(paths[i], output)
		}
	}
	return nil
}

func (l *List) conflictError(path string, output func(item int) string) error {
	var found []int
	for i := 0; len(found) < 2; i++ {
		if output(i) == path {
			found = append(found, i)
		}
	}
	hint := "remove one of them"
	switch {
	case l.Out(found[0]) != l.Out(found[1]):
		hint = "write {out} without a modifier, which keeps the whole name"
	case (l.Kind == Files || l.Kind == Objects) && l.keys == nil && l.ID(found[0]) != l.ID(found[1]):
		hint = "write one glob for all of them, as in '{a,b}/*.jpg', so that {out} keeps their directories"
	}
	whole := filepath.Join(l.options.OutDir, path)
	if l.HasOutBucket() {
		whole = l.OutDir() + "/" + path
	}
	return sheaf.Invalid.Errorf("%q and %q would both write %q", l.Name(found[0]), l.Name(found[1]), whole).WithHint(hint)
}

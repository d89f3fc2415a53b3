package project

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Dir translates between the names of this machine and paths.
type Dir struct {
	workDir  string // absolute, without links
	typedDir string // the same as the shell spells it
}

func openDir() (d Dir, err error) {
	if d.typedDir, err = os.Getwd(); err == nil {
		d.workDir, err = filepath.EvalSymlinks(d.typedDir)
	}
	if err != nil {
		return d, fmt.Errorf("find the working directory: %w", err)
	}
	return d, nil
}

// Relative returns a name by which a remote task finds a file of this machine: the name itself if that works.
func (d Dir) Relative(name string) string {
	slashed := filepath.ToSlash(name)
	if !filepath.IsAbs(name) && !hasInnerParent(slashed) && LevelsUp(path.Clean(slashed)) <= d.depth() {
		return slashed
	}
	relative := d.literalPath(name)
	if strings.HasSuffix(slashed, "/") {
		relative += "/"
	}
	if strings.HasPrefix(relative, "-") {
		return "./" + relative
	}
	return relative
}

// literalPath returns the path of a name. It is absolute only for a file on another drive.
func (d Dir) literalPath(name string) string {
	if !filepath.IsAbs(name) && !strings.Contains(name, "..") {
		return path.Clean(filepath.ToSlash(name))
	}
	inner := hasInnerParent(filepath.ToSlash(name))
	if !filepath.IsAbs(name) {
		name = d.workDir + string(filepath.Separator) + name
	} else if rest, ok := strings.CutPrefix(name, d.typedDir+string(filepath.Separator)); ok {
		name = d.workDir + string(filepath.Separator) + rest
	}
	if inner { // link/.. is not the directory that contains the link
		end := strings.LastIndex(filepath.ToSlash(name)+"/", "/../") + len("/..")
		if resolved, err := filepath.EvalSymlinks(name[:end]); err == nil {
			name = resolved + name[end:]
		}
	}
	if relative, err := filepath.Rel(d.workDir, name); err == nil {
		name = relative
	}
	return filepath.ToSlash(name)
}

// Local returns the name of a path on this machine.
func (d Dir) Local(p string) string { return filepath.Join(d.workDir, filepath.FromSlash(p)) }

// hasInnerParent reports whether ".." follows another name.
func hasInnerParent(name string) bool {
	for strings.HasPrefix(name, "./") || strings.HasPrefix(name, "../") {
		_, name, _ = strings.Cut(name, "/")
	}
	return strings.Contains(name+"/", "/../")
}

// LevelsUp counts the ".." that a clean path begins with.
func LevelsUp(p string) (n int) {
	for ; p == ".." || strings.HasPrefix(p, "../"); n++ {
		p = p[min(len("../"), len(p)):]
	}
	return n
}

// IsAncestor reports whether a path is the working directory, or one that contains it.
func IsAncestor(p string) bool { return p == "." || path.Base(p) == ".." }

func (d Dir) workDirNames() []string {
	return strings.FieldsFunc(filepath.ToSlash(d.workDir[len(filepath.VolumeName(d.workDir)):]), func(r rune) bool { return r == '/' })
}

func (d Dir) depth() int { return len(d.workDirNames()) }

// LinkTo returns the target that leads a link in a directory of this machine to a path.
func (d Dir) LinkTo(p, dir string) string {
	target, err := filepath.Rel(dir, d.Local(p))
	if err != nil { // on another drive
		return d.Local(p)
	}
	return target
}

// JournalsOf returns the journals that a file has on this machine. A database and its journals travel together in both directions,
// because an old journal would undo the changes to a returned database.
func (d Dir) JournalsOf(p string) (paths []string) {
	for _, suffix := range sheaf.JournalSuffixes {
		if info, err := os.Lstat(d.Local(p + suffix)); err == nil && info.Mode().IsRegular() {
			paths = append(paths, p+suffix)
		}
	}
	return paths
}

// Resolve returns a path without the links of this machine. With keepLast, the last name may remain a link.
func (d Dir) Resolve(p string, keepLast bool) string {
	name := d.Local(p)
	if !keepLast {
		if resolved, err := filepath.EvalSymlinks(name); err == nil {
			return d.literalPath(resolved)
		}
	}
	if dir, err := filepath.EvalSymlinks(filepath.Dir(name)); err == nil {
		return d.literalPath(filepath.Join(dir, filepath.Base(name)))
	}
	return p
}

// CanOpen reports whether the user has the permission to open a regular file.
func CanOpen(name string, flag int) bool {
	f, err := os.OpenFile(name, flag, 0)
	if err == nil {
		_ = f.Close() // unused
	}
	return !os.IsPermission(err)
}

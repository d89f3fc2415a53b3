package ignore

import (
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// Kind says why a path may stay behind. Each selection of files decides what follows from that.
type Kind uint8

// The kinds. A path has the last one that applies to it, or to one of its directories below the root of the selection.
const (
	Plain     Kind = iota
	Private        // hidden, or listed in .gitignore
	Tool           // version control, an environment or a cache
	Secret         // it has variables or private keys, or links to such a file
	Forbidden      // listed in .sheafignore
)

// Kind returns the kind of an absolute path.
func (r *Rules) Kind(name string) Kind {
	info, err := os.Stat(name)
	isDir := err == nil && info.IsDir()
	switch {
	case r.Forbids(name, isDir):
		return Forbidden
	case r.EnclosingSecret(name) != "":
		return Secret
	}
	kind := Plain
	for p := range r.upToRoot(name) {
		if isDir && IsToolDir(p) {
			return Tool
		}
		if isWithin(p, r.Top) && r.IsPrivate(p, isDir) {
			kind = Private
		}
		isDir = true
	}
	return kind
}

// upToRoot yields a path and its directories, up to those that it shares with the root.
func (r *Rules) upToRoot(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for p := name; !isWithin(r.root, p) && p != filepath.Dir(p); p = filepath.Dir(p) {
			if !yield(p) {
				return
			}
		}
	}
}

// EnclosingSecret returns an absolute path if it is a secret, the innermost of its directories that is one, or "".
func (r *Rules) EnclosingSecret(name string) string {
	if r.listed[name] {
		return ""
	}
	for p := range r.upToRoot(name) {
		var info fs.FileInfo
		if !r.OnlyNames {
			info, _ = os.Lstat(p) // one that is missing has only a name
		}
		if r.IsSecret(p, info) {
			return p
		}
	}
	return ""
}

// IsSecret is [Rules.EnclosingSecret] for a walk, which has judged the directories. info is from Lstat; without it, only the name counts.
func (r *Rules) IsSecret(name string, info fs.FileInfo) bool {
	switch {
	case r.listed[name]:
		return false
	case HasSecretName(filepath.Base(name)):
		return true
	case info == nil:
		return false
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := filepath.EvalSymlinks(name)
		root, _ := filepath.EvalSymlinks(r.root) // without it, all directories of the target count
		return err == nil && LinksToSecret(root, target)
	}
	return info.Mode().IsRegular() && IsPrivateKey(name, info.Size())
}

// IsListed reports whether .sheafignore has an absolute path as !PATH, so that it is no secret.
func (r *Rules) IsListed(name string) bool { return r.listed[name] }

// IsEnvironment reports whether a directory is a virtualenv or a conda environment.
func IsEnvironment(dir string) bool {
	return slices.ContainsFunc(toolpath.EnvironmentMarker.Names(), func(marker string) bool { return HasMarker(dir, marker) })
}

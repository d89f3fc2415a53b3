package project

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"
)

// Unseen returns the paths behind Warnings: those that tasks lack, and would have on this machine.
func (t *Tree) Unseen() []string {
	paths := slices.Concat(t.unseen, t.secrets.all, t.links.all, t.leftResults.all, t.usedToolDirs.all, t.absolute.all)
	for _, e := range t.ignored {
		paths = append(paths, e.path)
	}
	return slices.DeleteFunc(paths, t.SendsToAll)
}

// Sends reports whether any task gets a file of this machine.
func (t *Tree) Sends(name string) bool {
	_, sent := t.entries[t.path(name)]
	return sent
}

// SendsToAll reports whether every task gets a path.
func (t *Tree) SendsToAll(p string) bool {
	e, sent := t.entries[p]
	return sent && e.layer != Own
}

// Counts returns how many files every task gets, how many ignored files no task gets, and which results of earlier runs.
func (t *Tree) Counts() (sent, ignored int, results []string) {
	for _, e := range t.entries {
		if e.layer != Own && !e.mode.IsDir() {
			sent++
		}
	}
	for _, e := range t.ignored {
		if _, known := t.entries[e.path]; !known {
			ignored++
		}
	}
	for _, p := range t.results {
		if _, known := t.entries[p]; !known {
			results = append(results, p)
		}
	}
	return sent, ignored, results
}

// ToolDirs returns the directories of version control, the environments and the caches that stay behind, except for Python's bytecode.
func (t *Tree) ToolDirs() []string {
	return slices.DeleteFunc(slices.Clone(t.leftToolDirs), t.SendsToAll)
}

// ReadOnly returns a file that tasks cannot write to although the user can, or "".
func (t *Tree) ReadOnly() (first string) {
	for p, e := range t.entries {
		if e.layer == Shared && e.mode.IsRegular() && e.mode&0o200 != 0 {
			first = min(p, cmp.Or(first, p))
		}
	}
	return first
}

// HasWorkDir reports whether one of the projects is or contains the working directory.
func (t *Tree) HasWorkDir() bool { return slices.ContainsFunc(t.roots, isAncestor) }

// HidesItems reports whether one of the tasks lacks an item, which may be one that does not run this time.
func (t *Tree) HidesItems(tasks []Task) bool {
	for p := range t.omitted {
		if e, sent := t.entries[p]; sent && e.layer == Own && len(tasks) > 1 {
			return true
		} else if info, err := os.Stat(t.local(p)); !sent && err == nil && !info.IsDir() {
			return true
		}
	}
	return false
}

// isOmittedBelow reports whether a path stays behind with its directory, as those in -o do.
func (t *Tree) isOmittedBelow(p string) bool {
	if _, sent := t.entries[p]; sent {
		return false
	}
	for dir := path.Dir(p); !isAncestor(dir) && dir != path.Dir(dir); dir = path.Dir(dir) {
		if t.omitted[dir] {
			return true
		}
	}
	return false
}

// Exists reports whether this machine has a path of Unseen.
func Exists(p string) bool {
	if prefix := homePrefix.FindString(p); prefix != "" {
		home, _ := os.UserHomeDir() // without one, Stat fails
		p = filepath.Join(home, p[len(prefix):])
	}
	if _, err := os.Stat(p); err == nil {
		return true
	}
	names, _ := filepath.Glob(p) // a malformed one names nothing
	return len(names) > 0 && names[0] != p
}

// RulesDigest identifies the projects and their ignore files.
func (t *Tree) RulesDigest() string {
	text := fmt.Sprintf("%q", t.roots)
	for _, r := range t.rules {
		text += fmt.Sprint(r.digests)
	}
	return fmt.Sprintf("%x", xxh3.HashString(text))
}

// Outside reports whether anything outside the working directory travels, and whether an item does.
func (t *Tree) Outside() (sent, items bool) {
	for p, e := range t.entries {
		sent, items = sent || levelsUp(p) > 0, items || e.layer == Own && t.omitted[p] && levelsUp(p) > 0
	}
	return sent, items
}

// CopiedLink returns a symbolic link to a file, or a file with hard links, that arrives as a file of its own, or "".
func (t *Tree) CopiedLink() (first string) {
	for p, e := range t.entries {
		if first != "" && p > first {
			continue
		}
		if e.hardLinked || (e.followed || e.isLink() && e.layer != Own) && t.linkText(p, e) == "" && !t.isDir(p) {
			first = p
		}
	}
	return first
}

func (t *Tree) isDir(p string) bool {
	info, err := os.Stat(t.local(p))
	return err == nil && info.IsDir()
}

// WorkTree returns the path of the root of the Git work tree, if that is above the working directory and no project. A home is none.
func (t *Tree) WorkTree() string {
	home, _ := os.UserHomeDir() // "" is no directory
	for p, up := ".", 0; up < t.depth() && t.local(p) != home; p, up = path.Join(p, ".."), up+1 {
		if !hasMarker(t.local(p), ".git") {
			continue
		}
		if up > 0 && !slices.Contains(t.roots, p) {
			return p
		}
		break
	}
	return ""
}

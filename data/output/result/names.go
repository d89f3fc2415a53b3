package result

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"path"
	"runtime"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// nameRules describes which names a file system can store.
type nameRules struct {
	windows   bool // no reserved names and characters, and no dot or space at the end
	unicode   bool // names are valid UTF-8
	foldsCase bool // names that differ only in case, or in the composition of their letters, are the same
}

// rulesFor returns the rules of an operating system. foldsCase is set if the directory is case-insensitive; on Linux that means a
// disk formatted for Windows.
func rulesFor(goos string, foldsCase bool) nameRules {
	return nameRules{windows: goos == "windows" || goos == "linux" && foldsCase, unicode: goos != "linux" || foldsCase,
		foldsCase: foldsCase ||
			goos == "windows"}
}

// probeRules detects the rules of the file system by creating a file in the directory for incomplete files.
func (w *writer) probeRules() (nameRules, error) {
	const lower, upper = "case", "CASE"
	if err := w.partial.WriteFile(lower, nil, 0o600); err != nil {
		return nameRules{}, err
	}
	_, err := w.partial.Lstat(upper)
	return rulesFor(runtime.GOOS, err == nil), w.partial.Remove(lower)
}

// nameMapper maps the paths of a result to names that the file system can store, without collisions. It escapes the offending
// bytes as %XX. The names depend only on the paths and their order.
type nameMapper struct {
	nameRules
	seed    maphash.Seed
	used    map[uint64]bool   // hashes of the names in use; true if it is a directory
	renamed map[string]string // stored names that differ from their paths
	dir     string            // the latest directory
	dirName string            // its name
}

func newNameMapper(r nameRules) *nameMapper {
	return &nameMapper{nameRules: r, seed: maphash.MakeSeed(), used: map[uint64]bool{}, renamed: map[string]string{}}
}

// file returns the name for a new file or link.
func (n *nameMapper) file(p string) string {
	if n.nameRules == (nameRules{}) {
		return p
	}
	dir, base := path.Split(p)
	dir = strings.TrimSuffix(dir, "/")
	if dir != n.dir {
		n.dir, n.dirName = dir, n.directory(dir)
	}
	return n.allocate(p, n.dirName, base, false)
}

// directory returns the name for a directory, and for its parents.
func (n *nameMapper) directory(p string) string {
	if p == "" {
		return ""
	}
	if stored, ok := n.renamed[p]; ok {
		return stored
	}
	dir, base := path.Split(p)
	return n.allocate(p, n.directory(strings.TrimSuffix(dir, "/")), base, true)
}

// allocate finds an unused name in a directory. Directories may share a name, because their files do not.
func (n *nameMapper) allocate(p, dir, base string, isDir bool) string {
	for escaped := 0; ; escaped++ {
		name := path.Join(dir, n.escape(base, escaped))
		key := maphash.String(n.seed, n.fold(name))
		if wasDir, used := n.used[key]; used && !(wasDir && isDir) {
			continue
		}
		n.used[key] = isDir
		if name != p {
			n.renamed[p] = name
		}
		return name
	}
}

// find returns the name of a path that was stored before.
func (n *nameMapper) find(p string) string {
	if stored, ok := n.renamed[p]; ok || p == "." {
		return cmp.Or(stored, p)
	}
	dir, base := path.Split(p)
	if dir == "" {
		return base
	}
	return path.Join(n.find(strings.TrimSuffix(dir, "/")), base)
}

// fold returns the same string for names that the file system may treat as equal.
func (n *nameMapper) fold(name string) string {
	if !n.foldsCase {
		return name
	}
	return strings.ToLower(strings.ToUpper(norm.NFKD.String(name)))
}

// escape writes a name's first characters as %XX, and all others that the file system cannot store.
func (n *nameMapper) escape(name string, first int) string {
	last := len(name) - 1
	var b strings.Builder
	for i := 0; i < len(name); {
		r, size := utf8.DecodeRuneInString(name[i:])
		mustEscape := first > 0 || n.unicode && r == utf8.RuneError && size == 1 ||
			n.windows && (r < ' ' || strings.ContainsRune(`<>:"\|?*`, r) || i == last && (r == '.' || r == ' ') || i == 0 && reserved(name))
		for ; size > 0; size-- {
			if mustEscape {
				fmt.Fprintf(&b, "%%%02X", name[i])
			} else {
				b.WriteByte(name[i])
			}
			i++
		}
		first--
	}
	return b.String() + strings.Repeat("%", max(first, 0))
}

// reserved reports whether Windows treats a name as a device, whatever its extension.
func reserved(name string) bool {
	base, _, _ := strings.Cut(name, ".")
	base = strings.ToUpper(strings.TrimRight(base, " "))
	switch base {
	case "CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$":
		return true
	}
	port, ok := strings.CutPrefix(base, "COM")
	if !ok {
		port, ok = strings.CutPrefix(base, "LPT")
	}
	return ok && utf8.RuneCountInString(port) == 1 && strings.ContainsAny(port, "0123456789¹²³")
}

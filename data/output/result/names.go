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

// rules says which names a file system can store.
type rules struct {
	windows bool // no reserved names and characters, and no dot or space at the end
	unicode bool // names are valid UTF-8
	folds   bool // names that differ only in case, or in the composition of their letters, are the same
}

// rulesOf returns the rules of an operating system. folds says that the folder does not distinguish cases. On Linux it is
// then a disk for Windows.
func rulesOf(system string, folds bool) rules {
	return rules{windows: system == "windows" || system == "linux" && folds, unicode: system != "linux" || folds, folds: folds ||
		system == "windows"}
}

// ruling finds the rules of the folder's file system by creating a file in the directory for incomplete files.
func (w *writer) ruling() (rules, error) {
	const lower, upper = "case", "CASE"
	if err := w.partial.WriteFile(lower, nil, 0o600); err != nil {
		return rules{}, err
	}
	_, err := w.partial.Lstat(upper)
	return rulesOf(runtime.GOOS, err == nil), w.partial.Remove(lower)
}

// naming maps the paths of a result to names that the file system can store, so that no file takes the place of another.
// It writes the bytes in question as %XX. The names depend only on the paths and their order.
type naming struct {
	rules
	seed   maphash.Seed
	taken  map[uint64]bool   // hashes of the names in use; true if it is a directory
	other  map[string]string // stored names that differ from their paths
	dir    string            // the latest directory
	stored string            // its name
}

func newNaming(r rules) *naming {
	return &naming{rules: r, seed: maphash.MakeSeed(), taken: map[uint64]bool{}, other: map[string]string{}}
}

// file returns the name for a new file or link.
func (n *naming) file(p string) string {
	if n.rules == (rules{}) {
		return p
	}
	dir, base := path.Split(p)
	if dir = strings.TrimSuffix(dir, "/"); dir != n.dir {
		n.dir, n.stored = dir, n.directory(dir)
	}
	return n.take(p, n.stored, base, false)
}

// directory returns the name for a directory, and for its parents.
func (n *naming) directory(p string) string {
	if p == "" {
		return ""
	}
	if stored, ok := n.other[p]; ok {
		return stored
	}
	dir, base := path.Split(p)
	return n.take(p, n.directory(strings.TrimSuffix(dir, "/")), base, true)
}

// take finds a free name in a directory. Directories may share a name, because their files do not.
func (n *naming) take(p, dir, base string, isDir bool) string {
	for escaped := 0; ; escaped++ {
		name := path.Join(dir, n.escape(base, escaped))
		key := maphash.String(n.seed, n.fold(name))
		if is, used := n.taken[key]; used && !(is && isDir) {
			continue
		}
		n.taken[key] = isDir
		if name != p {
			n.other[p] = name
		}
		return name
	}
}

// find returns the name of a path that was stored before.
func (n *naming) find(p string) string {
	if stored, ok := n.other[p]; ok || p == "." {
		return cmp.Or(stored, p)
	}
	dir, base := path.Split(p)
	if dir == "" {
		return base
	}
	return path.Join(n.find(strings.TrimSuffix(dir, "/")), base)
}

// fold returns the same text for names that the file system may take for the same.
func (n *naming) fold(name string) string {
	if !n.folds {
		return name
	}
	return strings.ToLower(strings.ToUpper(norm.NFKD.String(name)))
}

// escape writes a name's first characters as %XX, and all others that the file system cannot store.
func (n *naming) escape(name string, first int) string {
	last := len(name) - 1
	var b strings.Builder
	for i := 0; i < len(name); {
		r, size := utf8.DecodeRuneInString(name[i:])
		bad := first > 0 || n.unicode && r == utf8.RuneError && size == 1 ||
			n.windows && (r < ' ' || strings.ContainsRune(`<>:"\|?*`, r) || i == last && (r == '.' || r == ' ') || i == 0 && reserved(name))
		for ; size > 0; size-- {
			if bad {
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

// reserved reports whether Windows takes a name for a device, whatever its extension.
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

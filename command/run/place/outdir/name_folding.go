package outdir

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// nameFolding has the differences between names that a file system ignores.
type nameFolding struct {
	ignoresCase  bool // as on macOS, Windows, exFAT and SMB
	ignoresForm  bool // é as one character or as two, as on macOS
	ignoresTrail bool // dots at the end, as on FAT and Windows
}

// probeFolding tries other spellings of a new name in a directory. If it cannot create one, all names differ.
func probeFolding(dir string) nameFolding {
	probe, err := os.MkdirTemp(dir, StagingPrefix+"*é")
	if err != nil { // the file system may take only ASCII
		if probe, err = os.MkdirTemp(dir, StagingPrefix); err != nil {
			return nameFolding{}
		}
	}
	defer func() { _ = os.Remove(probe) }() // otherwise the next run removes it
	name := filepath.Base(probe)
	isAlias := func(other string) bool {
		_, err := os.Lstat(join(dir, other))
		return other != name && err == nil
	}
	return nameFolding{
		ignoresCase:  isAlias(strings.ToUpper(StagingPrefix) + strings.TrimPrefix(name, StagingPrefix)),
		ignoresForm:  isAlias(norm.NFD.String(name)),
		ignoresTrail: isAlias(name + "."),
	}
}

// canonical returns the same path for all paths that the file system does not tell apart.
func (s nameFolding) canonical(path string) string {
	if s.ignoresForm {
		path = norm.NFC.String(path)
	}
	if s.ignoresCase {
		path = strings.ToUpper(path)
	}
	if s.ignoresTrail {
		names := strings.Split(path, "/")
		for i, name := range names {
			names[i] = strings.TrimRight(name, ".")
		}
		path = strings.Join(names, "/")
	}
	return path
}

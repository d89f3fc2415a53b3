package outdir

import (
	"fmt"
	"hash/maphash"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Owners of paths that are no partition of this run.
const (
	Item    = -1 // the path is an item
	Earlier = -2 // an item that a resumed run skips has written it
	Table   = -3 // it is the table of results
)

// ConflictError means that a partition's output has a path that is taken.
type ConflictError struct {
	Path  string // the final one
	Owner int    // a partition, or Item, Earlier or Table
}

func (e *ConflictError) Error() string { return fmt.Sprintf("output %q is taken", e.Path) }

// nameHash stands for a name below the output directory. A million names as strings would take five times the memory.
type nameHash [2]uint64

// owners records who has written which file.
type owners struct {
	seeds    [2]maphash.Seed
	byName   map[nameHash]int32
	realPath string            // of the output directory; "" if it does not exist yet
	realDirs map[string]string // of the directories of items
	hasItems bool              // below the output directory
	folding  *nameFolding      // nil until the directory is known to exist
}

func newOwners(dir string) owners {
	return owners{
		seeds:  [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		byName: map[nameHash]int32{}, realPath: userfile.RealPath(dir), realDirs: map[string]string{},
	}
}

// learnFolding finds out which names the file system of a directory tells apart, unless that is known. It must precede Reserve.
func (o *owners) learnFolding(dir string) {
	if o.folding == nil {
		o.folding = new(probeFolding(dir))
	}
}

func (o *owners) hash(name string) nameHash {
	if o.folding != nil {
		name = o.folding.canonical(name)
	}
	return nameHash{maphash.String(o.seeds[0], name), maphash.String(o.seeds[1], name)}
}

// Reserve records the owner of a name below the directory, so that no other partition can commit it.
func (o *owners) Reserve(name string, owner int) { o.byName[o.hash(name)] = int32(owner) }

// Owner returns the owner of a name below the directory.
func (o *owners) Owner(name string) (owner int, ok bool) {
	stored, ok := o.byName[o.hash(name)]
	return int(stored), ok
}

// Protect reserves the path of an item and the file that it links to, if they are below the directory.
func (o *owners) Protect(item string) {
	if o.realPath == "" {
		return
	}
	dir, base := filepath.Split(item)
	realDir, ok := o.realDirs[dir]
	if !ok {
		realDir = userfile.RealPath(dir + ".")
		o.realDirs[dir] = realDir
	}
	o.protectReal(filepath.Join(realDir, base))
	if info, err := os.Lstat(item); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		o.protectReal(userfile.RealPath(item))
	}
}

func (o *owners) protectReal(path string) {
	if name, err := filepath.Rel(o.realPath, path); err == nil && filepath.IsLocal(name) {
		o.learnFolding(o.realPath)
		o.Reserve(filepath.ToSlash(name), Item)
		o.hasItems = true
	}
}

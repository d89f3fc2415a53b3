package result

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/sheaf"
)

// Layout describes which files a result will have, as far as that is known before its run.
type Layout struct {
	Outputs bool
	Logs    bool // see Source.Partitions
	Flat    bool
	Table   bool
	Reduce  bool
}

// Check returns an error of class Conflict if a foreign file in dir has a name that every result of this layout needs.
// Write would move it aside, but such a directory was more likely named by mistake. Check changes nothing.
func Check(dir string, l Layout) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	owned, err := ownedNames(root)
	if err != nil {
		return err
	}
	for _, need := range []struct {
		name          string
		needed, isDir bool
	}{
		{stagingDir, true, true}, {listName, true, false}, {outputsDir, l.Outputs, true}, {partitionsDir, l.Logs && !l.Flat, true},
		{streams[0], l.Logs, false}, {streams[1], l.Logs, false}, {tableName, l.Logs && l.Flat, false}, {outcomesName, l.Table, false},
		{reduceLogs[0], l.Reduce, false}, {reduceLogs[1], l.Reduce, false},
	} {
		info, err := lstat(root, need.name)
		if err != nil {
			return err
		}
		if info == nil || !need.needed || need.isDir && info.IsDir() || owned[need.name] && !info.IsDir() {
			continue
		}
		return sheaf.Conflict.Errorf("the result would replace %q, which is not part of an earlier result", filepath.Join(dir, need.name)).
			WithHint("name another folder with -o, or move the file away")
	}
	return nil
}

// ownedNames returns the files at the top of a directory that belong to its result, or to one that is being installed.
func ownedNames(root *os.Root) (map[string]bool, error) {
	old, err := findPrior(root, ".")
	if old == nil && err == nil && isRealDir(root, stagingDir) {
		old, err = readPrior(root, installingList)
	}
	if old == nil {
		return nil, err
	}
	owned := map[string]bool{old.list: true}
	return owned, old.each(true, func(name string, _ entry) error { owned[name] = true; return nil })
}

// HasComplete reports whether dir has the whole result of a successful run.
func HasComplete(dir string) (bool, error) {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer func() { _ = root.Close() }()
	old, err := findPrior(root, ".")
	return old != nil && !old.Incomplete, err
}

// Walk calls fn for the files in dir that belong to results, with their slash-separated paths in dir. It stops at the
// first error, and returns it.
func Walk(dir string, fn func(name string) error) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for _, sub := range []string{".", FailedDir} {
		old, err := findPrior(root, sub)
		if old != nil {
			visit := func(f listedFile) error { return fn(path.Join(sub, f.name)) }
			err = newDestination(root, nil, nil).eachFile(old, func(string) {}, visit)
			if err == nil {
				err = fn(old.list)
			}
		}
		if err != nil {
			return err
		}
	}
	for _, sub := range []string{PreviousDir, InterruptedDir, stagingDir} {
		if !isRealDir(root, sub) {
			continue
		}
		err := fs.WalkDir(root.FS(), sub, func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			return fn(name)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

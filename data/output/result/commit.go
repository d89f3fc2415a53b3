package result

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	outputsDir    = "outputs"
	partitionsDir = "partitions"
	// PreviousDir has the earlier result while the directory has an incomplete one.
	PreviousDir = ".sheaf-previous"
	// FailedDir may have a result of its own, with the outputs of the run's failed attempts. It is removed with the run's result.
	FailedDir = "failed"
	// InterruptedDir may have a result of its own, with what a later run had finished when it was stopped. The next complete result
	// removes it.
	InterruptedDir = ".sheaf-interrupted"

	// stagingDir is the directory in which a result is built. The name of its list records the progress of the commit. Its other
	// files begin with a dot, which the name of an output cannot.
	stagingDir = ".sheaf-partial"
	// readyList: the staged result is complete, and the earlier one is being removed.
	readyList = stagingDir + "/.ready.json"
	// installingList: the earlier result is gone, and the staged files are being moved into place.
	installingList = stagingDir + "/.installing.json"
	// keptList names the files of the earlier result that belong to the staged one too, and stay where they are.
	keptList = stagingDir + "/.kept"
	// legacyStaging has the incomplete files of versions up to 0.2.
	legacyStaging = ".partial"
)

// topLevel has the names that a result may have in its directory, except for its list.
var topLevel = []string{outputsDir, partitionsDir, streams[0], streams[1], tableName, outcomesName, reduceLogs[0], reduceLogs[1]}

// destination is a locked directory. Each step of its commit is idempotent, so the next writer can finish an interrupted one.
type destination struct {
	root *os.Root
	sum  *Summary
	// interrupt, if not nil, is called before each change to the directory. An error stops the writer as a kill would.
	interrupt func() error

	// kept has the files of the directory's own result that the commit leaves alone. With keepsAllNested, those are all in its directories.
	kept           nameSet
	keepsAllNested bool
}

// commit replaces the earlier result with the staged one. It does nothing unless that is complete.
func (d *destination) commit(ctx context.Context) error {
	next, err := readPrior(d.root, readyList)
	if err != nil {
		return err
	}
	if next != nil {
		if d.kept == nil {
			if d.kept, err = readKept(d.root); err != nil {
				return err
			}
		}
		defer func() { d.kept, d.keepsAllNested = nil, false }()
		if err := d.clear(ctx, next.header); err != nil {
			return fmt.Errorf("remove the earlier result: %w", err)
		}
		if err := d.rename(readyList, installingList); err != nil {
			return err
		}
	}
	if info, err := lstat(d.root, installingList); info == nil {
		return err
	}
	names := topLevel
	if next, err = readPrior(d.root, installingList); err != nil {
		return err
	} else if next != nil {
		names = next.topLevel()
	}
	if err := d.install(".", names); err != nil {
		return err
	}
	if err := d.move(installingList, listName); err != nil {
		return err
	}
	if err := d.step(); err != nil {
		return err
	}
	return d.root.RemoveAll(stagingDir)
}

// results returns the directory's current result and the previous one in PreviousDir; either may be nil. keep reports that
// current must become previous when next is committed. An existing previous result stays, unless current is complete or previous
// has no successful partition.
func (d *destination) results(next header) (current, previous *priorResult, keep bool, err error) {
	if current, err = findPrior(d.root, "."); err == nil {
		previous, err = findPrior(d.root, PreviousDir)
	}
	if err != nil || current == nil || !next.Incomplete {
		return current, previous, false, err
	}
	return current, previous, !current.Incomplete || current.Run != next.Run && (previous == nil || previous.NoneSucceeded), nil
}

// clear removes the earlier results, or moves one to PreviousDir.
func (d *destination) clear(ctx context.Context, next header) error {
	current, previous, keep, err := d.results(next)
	if err != nil {
		return err
	}
	if !next.Incomplete {
		if err := d.clearInterrupted(ctx); err != nil {
			return err
		}
	}
	switch {
	case previous == nil:
	case next.Incomplete && !keep:
		d.sum.Previous, d.sum.Transient = previous.Run, previous.NoneSucceeded
	default:
		if err := d.retire(ctx, previous, "", true); err != nil {
			return err
		}
		if next.Incomplete {
			d.sum.Replaced = previous.Run
		}
	}
	switch {
	case current == nil:
		return nil
	case keep:
		d.sum.Previous, d.sum.Transient = current.Run, current.NoneSucceeded
		return d.retire(ctx, current, PreviousDir, current.Run != next.Run)
	case next.Incomplete && current.Run != next.Run:
		d.sum.Replaced = current.Run
	}
	return d.retire(ctx, current, "", current.Run != next.Run)
}

// clearInterrupted removes the results in InterruptedDir.
func (d *destination) clearInterrupted(ctx context.Context) error {
	for _, dir := range []string{path.Join(InterruptedDir, PreviousDir), InterruptedDir} {
		old, err := findPrior(d.root, dir)
		if old != nil {
			err = d.retire(ctx, old, "", false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// install moves staged entries of a directory into place; nil means all. It merges directories that exist.
func (d *destination) install(dir string, names []string) error {
	from, err := openDirectory(d.root, path.Join(stagingDir, dir))
	if err != nil {
		return err
	}
	defer from.close()
	to, err := openDirectory(d.root, dir)
	if err != nil {
		return err
	}
	defer to.close()
	if names == nil {
		if names, err = from.file.Readdirnames(-1); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := d.installEntry(from, to, name); err != nil {
			return err
		}
	}
	return nil
}

func (d *destination) installEntry(from, to *directory, name string) error {
	staged, err := lstat(from.Root, name)
	if staged == nil {
		return err
	}
	existing, err := lstat(to.Root, name)
	switch {
	case err != nil, existing == nil:
	case os.SameFile(staged, existing):
		return nil
	case staged.IsDir() && existing.IsDir():
		return d.install(path.Join(to.name, name), nil)
	default:
		err = d.setAside(path.Join(to.name, name))
	}
	if err == nil {
		err = d.step()
	}
	if err != nil {
		return err
	}
	return from.move(name, to, name)
}

// setAside moves a file or directory that must not be deleted to the same path below a new directory kept-<n>.
func (d *destination) setAside(name string) error {
	for n := 1; d.sum.MovedTo == "" || d.occupied(path.Join(d.sum.MovedTo, name)); n++ {
		dir := fmt.Sprintf("kept-%d", n)
		if err := d.root.Mkdir(dir, 0o777); err == nil {
			d.sum.MovedTo = dir
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	to := path.Join(d.sum.MovedTo, name)
	if err := d.root.MkdirAll(path.Dir(to), 0o777); err != nil {
		return err
	}
	if err := d.rename(name, to); err != nil {
		return err
	}
	d.sum.Moved++
	if d.sum.Moved == 1 {
		d.sum.FirstMoved = name
	}
	return nil
}

// occupied reports whether a path exists, or one of its parents is not a directory.
func (d *destination) occupied(name string) bool {
	return d.obstacle(name) != ""
}

// obstacle returns the path, or its parent, that prevents creating a file there; "" if there is none.
func (d *destination) obstacle(name string) string {
	for i := 0; i <= len(name); i++ {
		if i < len(name) && name[i] != '/' {
			continue
		}
		info, err := d.root.Lstat(name[:i])
		if err != nil {
			break
		}
		if i == len(name) || !info.IsDir() {
			return name[:i]
		}
	}
	return ""
}

// move renames a file. It creates the parents of the new name, and sets aside any obstacle.
func (d *destination) move(from, to string) error {
	if obstacle := d.obstacle(to); obstacle != "" {
		if err := d.setAside(obstacle); err != nil {
			return err
		}
	}
	if err := d.root.MkdirAll(path.Dir(to), 0o777); err != nil {
		return err
	}
	return d.rename(from, to)
}

func (d *destination) rename(from, to string) error {
	if err := d.step(); err != nil {
		return err
	}
	return d.root.Rename(from, to)
}

func (d *destination) step() error {
	if d.interrupt == nil {
		return nil
	}
	return d.interrupt()
}

// legacyStaged matches the names of the files in legacyStaging.
var legacyStaged = lazy.Regexp(`^([0-9a-f]{32}|manifest\.json|stdout|stderr|partitions\.jsonl)$`)

// openStaging opens the staging directory, and creates it if needed. It frees the space that another run's
// download took, and adopts the directory of an interrupted earlier version.
func (d *destination) openStaging(run sheaf.RunID) (*os.Root, error) {
	if tag, err := d.root.ReadFile(stagingDir + "/" + tagName); err == nil && !strings.HasPrefix(string(tag), string(run)+" ") {
		if err := d.root.RemoveAll(stagingDir); err != nil {
			return nil, err
		}
	}
	if isRealDir(d.root, legacyStaging) && !d.occupied(stagingDir) {
		entries, _ := fs.ReadDir(d.root.FS(), legacyStaging) // if it cannot be read, it is not ours
		foreign := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !legacyStaged.MatchString(e.Name()) })
		if line, err := firstLine(d.root, legacyStaging+"/"+listName); err == nil && !foreign {
			if _, ok := parseHeader(line); ok || len(line) == 0 { // its writes were buffered
				if err := d.rename(legacyStaging, stagingDir); err != nil {
					return nil, err
				}
			}
		}
	}
	if err := d.root.MkdirAll(stagingDir, 0o777); err != nil {
		return nil, err
	}
	return d.root.OpenRoot(stagingDir)
}

// reusable reports whether the directory has outputs that may share their files with the next result, because they will be deleted.
func (d *destination) reusable(next header) (bool, error) {
	_, _, keep, err := d.results(next)
	return !keep && (next.BareOutputs != nil || isRealDir(d.root, outputsDir)), err
}

// stageExisting stages the directory's file of this name if it has this size. The caller checks its content.
func (d *destination) stageExisting(name string, size int64) bool {
	info, err := d.root.Lstat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() != size || !isRealDir(d.root, path.Dir(name)) {
		return false
	}
	return linkOrCopy(d.root, name, stagingDir+"/"+name) == nil
}

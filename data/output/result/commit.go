package result

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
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
	root  *os.Root
	fsys  *commitFS
	files *deliver.Dir
	sum   *Summary

	// kept has the files of the directory's own result that the commit leaves alone. With keepsAllNested, those are all in its directories.
	kept           nameSet
	keepsAllNested bool
	// journals has those of the staged result by their directories, if an interrupted commit may have installed some.
	journals map[string][]string
}

func newDestination(root *os.Root, sum *Summary, interrupt func() error) *destination {
	fsys := &commitFS{Root: root, interrupt: interrupt}
	return &destination{root: root, fsys: fsys, files: deliver.New(fsys, "."), sum: sum}
}

// commit replaces the earlier result with the staged one. It does nothing unless that is complete.
func (d *destination) commit(ctx context.Context) error {
	defer d.fsys.beginCommit()()
	defer func() { d.sum.Warnings = d.files.Report() }()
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
		if err := d.fsys.Rename(readyList, installingList); err != nil {
			return err
		}
	}
	if info, err := lstat(d.root, installingList); info == nil {
		return err
	}
	names, isResumed := topLevel, next == nil
	if next, err = readPrior(d.root, installingList); err != nil {
		return err
	} else if next != nil {
		names = next.topLevel()
	}
	if d.journals = map[string][]string{}; next != nil && isResumed {
		err = next.each(false, func(name string, _ entry) error {
			if sheaf.JournalOf(name) != "" {
				d.journals[path.Dir(name)] = append(d.journals[path.Dir(name)], name)
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	if err := d.install(".", names); err != nil {
		return err
	}
	if err := d.move(installingList, listName); err != nil {
		return err
	}
	if err := d.fsys.step(); err != nil {
		return err
	}
	d.fsys.closeBelow(stagingDir)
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
func (d *destination) install(dir string, names []string) (err error) {
	if names == nil {
		if names, err = readNames(d.fsys, path.Join(stagingDir, dir)); err != nil {
			return err
		}
	}
	var changes []deliver.Change
	for _, journal := range d.journals[dir] {
		if staged, _ := lstat(d.fsys, stagingDir+"/"+journal); staged == nil {
			changes = append(changes, deliver.Change{Name: journal, Stays: true})
		}
	}
	for _, name := range names {
		c := deliver.Change{Name: path.Join(dir, name), Staged: path.Join(stagingDir, dir, name), Keep: deliver.Edited}
		staged, err := lstat(d.fsys, c.Staged)
		if staged != nil {
			c.Seen, err = lstat(d.fsys, c.Name)
		}
		switch {
		case err != nil, staged == nil:
		case c.Seen == nil:
			changes = append(changes, c)
		case staged.IsDir() && c.Seen.IsDir():
			err = d.install(c.Name, nil)
		default:
			changes, err = append(changes, c), deliver.KeepPrivate(d.fsys, c.Name, c.Staged)
		}
		if err != nil {
			return err
		}
	}
	return d.files.Apply(changes...)
}

func readNames(root deliver.FS, dir string) ([]string, error) {
	f, err := root.OpenFile(dir, os.O_RDONLY|noPoll, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

// keep moves a file or directory aside that must not be deleted.
func (d *destination) keep(name string) error {
	return d.files.Apply(deliver.Change{Name: name, Keep: deliver.Edited})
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

// move renames a file, and keeps any obstacle. It creates the parents of the new name, each as open as that of the old one.
func (d *destination) move(from, to string) error {
	if obstacle := d.obstacle(to); obstacle != "" {
		if err := d.keep(obstacle); err != nil {
			return err
		}
	}
	if !isRealDir(d.root, path.Dir(to)) {
		if err := deliver.MakeParents(d.fsys, ".", to, from); err != nil {
			return err
		}
	}
	return d.fsys.Rename(from, to)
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
				if err := d.fsys.Rename(legacyStaging, stagingDir); err != nil {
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
	if err != nil || !info.Mode().IsRegular() || info.Size() != size || !isRealDir(d.root, path.Dir(name)) || d.mayBeDatabase(name, info) {
		return false
	}
	return linkOrCopy(d.root, name, stagingDir+"/"+name) == nil
}

// mayBeDatabase reports whether a file may be a journal, or have one. It then neither stays nor shares its inode with the next result: the
// files of a database are replaced together. It may be called concurrently.
func (d *destination) mayBeDatabase(name string, info fs.FileInfo) bool {
	return sheaf.JournalOf(name) != "" || d.files.HasJournal(name, info)
}

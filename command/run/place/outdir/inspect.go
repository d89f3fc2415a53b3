package outdir

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// inspection has what a commit would otherwise ask the server of a network file system, one partition after the other.
type inspection struct {
	root     string                   // of the partition's files
	listings map[string][]fs.DirEntry // by their names below root
	isIntact bool                     // no file of its item is gone, and none was moved into root
}

// Inspect prepares the Commit of a partition from an absolute root, and returns the names of its regular files. It may be called
// concurrently. After any error it leaves the work to Commit.
func (d *Dir) Inspect(partition int, root string) (files []string) {
	x := &inspection{root: root, listings: map[string][]fs.DirEntry{}}
	isComplete := root == d.AbsStaging(partition) || userfile.IsWritable(root)
	for dirs := []string{""}; len(dirs) > 0; dirs = dirs[1:] {
		entries, err := os.ReadDir(join(root, dirs[0]))
		x.listings[dirs[0]], isComplete = entries, isComplete && err == nil
		for _, e := range entries {
			if name := path.Join(dirs[0], e.Name()); e.IsDir() {
				dirs = append(dirs, name)
			} else if e.Type().IsRegular() {
				files = append(files, name)
			}
		}
	}
	if isComplete && !d.ForBucket && d.rescuer.inspect(partition, x, files) {
		d.inspections.Store(partition, x)
	}
	return files
}

// inspect sets isIntact, and reports whether it could.
func (r *rescuer) inspect(partition int, x *inspection, files []string) bool {
	r.mu.Lock()
	began := r.birth()
	found, err := r.readFiles(partition, true)
	r.mu.Unlock()
	x.isIntact = len(Consumption{}.findGone(found)) == 0 &&
		!slices.ContainsFunc(files, func(name string) bool { return began != 0 && isOlder(join(x.root, name), began) })
	return err == nil
}

// IsInspected reports whether Commit takes the files of a partition from the root of Inspect.
func (d *Dir) IsInspected(partition int) bool {
	_, found := d.inspections.Load(partition)
	return found
}

// takeInspection returns that of a partition once, or nil.
func (d *Dir) takeInspection(partition int) *inspection {
	stored, _ := d.inspections.LoadAndDelete(partition)
	x, _ := stored.(*inspection)
	return x
}

func (c *commit) readDir(dir string) ([]fs.DirEntry, error) {
	if c.inspection != nil {
		return c.inspection.listings[dir], nil
	}
	return os.ReadDir(join(c.root, dir))
}

// clear recycles or removes the directory of a commit. After an inspection, that happens in the background.
func (c *commit) clear() {
	d := c.dir
	work := func() error {
		if c.leavesDirs || c.absRoot() != d.AbsStaging(c.partition) || !d.recycle(c.partition) {
			_ = rmtree.Tree(c.root) // Close reports what stays
		}
		return nil
	}
	if c.inspection == nil {
		_ = work()
	} else {
		d.clearing.Go(work)
	}
}

func (c *commit) absRoot() string {
	if c.inspection != nil {
		return c.inspection.root
	}
	return c.dir.AbsStaging(c.partition)
}

package outdir

import (
	"io/fs"
	"path/filepath"
)

// FailedFiles calls each with the paths and names of the regular files that a failed attempt has left in its {out}, until that returns
// an error. The user's own files are taken out first.
func (d *Dir) FailedFiles(partition int, attempt uint32, each func(path, name string) error) error {
	for _, root := range []string{d.AbsStaging(partition), d.Attempt(partition, attempt)} {
		if err := d.rescuer.rescue(root, partition); err != nil {
			return err
		}
		err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return nil //nolint:nilerr // only one of the directories exists
			}
			return each(path, path[len(root)+1:])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

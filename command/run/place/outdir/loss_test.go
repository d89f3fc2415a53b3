package outdir

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/userfiles/losstest"
)

func TestLosesNoFile(t *testing.T) { losstest.Run(t, lossWriter) }

// lossWriter writes each delivery as a run with one task.
func lossWriter(t *testing.T, dir string) losstest.Writer {
	recorded := losstest.Files{} // stands for the journal
	findOutput := func(name string, _ []string) (isRecorded, isEdited bool) {
		committed, isRecorded := recorded[name]
		current, _ := os.ReadFile(filepath.Join(dir, name))
		return isRecorded, isRecorded && string(current) != committed
	}
	// runTask starts a run whose task writes a percentage of each file.
	runTask := func(files losstest.Files, percent int) *Dir {
		d := open(t, dir)
		d.Guard.FindOutput = findOutput
		err := d.Prepare(0)
		for name, content := range files {
			path := filepath.Join(d.Staging(0), name)
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o777),
				os.WriteFile(path, []byte(content[:len(content)*percent/100]), 0o666))
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	closeDir := func(d *Dir) {
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return losstest.Writer{
		Dir:             dir,
		FollowsDirLinks: true,
		Deliver: func(files losstest.Files) error {
			d := runTask(files, 100)
			defer closeDir(d)
			_, err := d.Commit(0, ".")
			if err == nil {
				maps.Copy(recorded, files)
			}
			return err
		},
		Fail: func(files losstest.Files) {
			d := runTask(files, 50)
			d.Discard(0)
			closeDir(d)
		},
		Interrupt: func(files losstest.Files) { runTask(files, 50).Release() }, // as a kill does
	}
}

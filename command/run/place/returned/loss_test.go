package returned

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/userfiles/losstest"
)

// TestLosesNoFile has each delivery be a task that was sent the files which the last one has returned. So the user's changes are those
// made during a run.
func TestLosesNoFile(t *testing.T) {
	losstest.Run(t, func(t *testing.T, dir string) losstest.Writer {
		t.Chdir(dir)
		var r *Receiver
		start := func() {
			tree := newTree(t)
			must(t, project.NewBuilder(tree).AddProject(".", true))
			r = NewReceiver(tree, func(string) {})
		}
		check := func(contents losstest.Files) ([]File, error) {
			var files []File
			for _, name := range slices.Sorted(maps.Keys(contents)) {
				f := download(t, name, contents[name])
				f.SHA256 = fmt.Sprintf("%x", sha256.Sum256([]byte(contents[name])))
				files = append(files, f)
			}
			return r.Check(Task{}, files)
		}
		start()
		return losstest.Writer{Dir: dir, CarriesModes: true,
			Deliver: func(contents losstest.Files) error {
				defer start()
				moves, err := check(contents)
				if err != nil {
					return err
				}
				return r.Move(Task{}, moves)
			},
			Fail: func(contents losstest.Files) { // the downloads are gone
				moves, err := check(contents)
				must(t, err)
				for _, f := range moves {
					must(t, os.Remove(f.Staged))
				}
				if r.Move(Task{}, moves) == nil {
					t.Error("got no error, want one")
				}
			},
			Interrupt: func(contents losstest.Files) { _, _ = check(contents) }, // nothing moves before all has arrived
		}
	})
}

package sandbox

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

type dirSource string

func (s dirSource) Local(rel string) (string, bool) { return filepath.Join(string(s), rel), true }

// TestSpareSpacesAreAsNew: no act of a task shows in the space of the next one, and no file outside is touched.
func TestSpareSpacesAreAsNew(t *testing.T) {
	for script, reused := range map[string]bool{
		"true": true,
		"mkdir -p scratch/a/b x; touch in0/y shard/z scratch/.h; ln -s $1 scratch/l": true,
		"echo more and more >> shard/shard.jsonl":                                    true,
		"chmod 700 scratch":             false,
		"rmdir scratch":                 false,
		"rm -r in0; ln -s $1 in0":       false,
		"ln -sf $1/b shard/shard.jsonl": false,
		"ln shard/shard.jsonl $1/kept":  false,
	} {
		src, work := t.TempDir(), t.TempDir()
		sh := func(dir, script string) string {
			cmd := exec.Command("sh", "-ec", script, "sh", src)
			cmd.Dir = dir
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", script, err, out)
			}
			return string(out)
		}
		sh(src, "mkdir deep; echo 1 > deep/a; echo 2 > b")
		root := &Root{dir: work}
		stager := &stage.Stager{Links: true, ShardFile: func(w io.Writer, s sheaf.Shard) error {
			_, err := fmt.Fprint(w, s.Atoms()[0].Path)
			return err
		}}
		space := func(partition uint32, path string) *Space {
			s, err := root.Create(t.Context(), Request{
				Run: "r", Partition: partition, Attempt: 1, Reusable: true, Stager: stager,
				Inputs: []stage.Input{{Name: "in", Mount: "/in", Source: dirSource(src)}},
				Shard:  sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{{Input: "in", Path: path}}}}},
			})
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		const listFiles = `find . -printf '%p %y %m\n' | sort; find . -type f | sort | xargs cat`
		fresh, used := space(0, "/in/b"), space(1, "/in/deep/a")
		sh(used.dir, script)
		outside := sh(src, listFiles)
		if err := root.Release(used, true); err != nil || reused != (len(root.spares) == 1) {
			t.Errorf("%s: got %d spare spaces, %v, want one only if the skeleton is unchanged", script, len(root.spares), err)
		}
		next := space(2, "/in/b")
		if got, want := sh(next.dir, listFiles)+sh(src, listFiles), sh(fresh.dir, listFiles)+outside; got != want {
			t.Errorf("%s:\n%s\nwant\n%s", script, got, want)
		}
		if root.Release(next, false) != nil || len(root.spares) > 0 || root.Release(fresh, true) != nil || root.DropSpares("r") != nil {
			t.Errorf("%s: not released", script)
		}
		root.ForgetRun("r")
		if left, err := os.ReadDir(work); err != nil || len(left) > 0 {
			t.Errorf("%s: got leftovers %v, %v, want none", script, left, err)
		}
	}
}

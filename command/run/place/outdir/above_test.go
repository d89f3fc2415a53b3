package outdir

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestAbove: what a task writes above the output directory ends where the plain command puts it, or is kept. It is never deleted.
func TestAbove(t *testing.T) {
	type files = map[string]string
	for name, c := range map[string]struct {
		task             string
		killed, confined bool
		want             files // beside those of every case
		kept             []string
		unchanged        int
	}{
		"three levels": {task: "mkdir ../qc; echo 1 >../qc/a; echo 2 >../../b; echo 3 >../../../c",
			want: files{"p/res/qc/a": "1", "p/b": "2", "c": "3"}},
		"suffix":          {task: "echo 1 >$PWD.log", want: files{"p/res/txt.log": "1"}},
		"number":          {task: "mkdir ../1; echo 1 >../1/a", want: files{"p/res/1/a": "1"}},
		"read and append": {task: "cat ../conf >y; echo 1 >>../../res/conf", want: files{"p/res/txt/y": "0", "p/res/conf": "0\n1"}},
		"links": {task: "ln -s ../conf y; ln -s $PWD/../conf z; ln -s $PWD/x ../last; ln -sr x ../rel",
			want: files{"p/res/txt/y": "0", "p/res/txt/z": "0", "p/res/last": "x", "p/res/rel": "x"}},
		"no links further up": {task: "ls ../.. ../../.. .. | grep -c -e unrelated -e txt >y || true", want: files{"p/res/txt/y": "0"}},
		"taken":               {task: "echo 1 >y; mv y ../conf", kept: []string{"1"}},
		"removed":             {task: "rm ../conf", unchanged: 1},
		"too high":            {task: "echo 1 >../../../../a", kept: []string{"1"}},
		"confined":            {task: "echo 1 >../a; echo 2 >../../../b", confined: true, want: files{"p/res/a": "1"}, kept: []string{"2"}},
		"killed":              {task: "echo 1 >../a; echo 2 >$PWD.log; echo 3 >../../../../b", killed: true, kept: []string{"1", "2", "3"}},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			shell(t, top, "mkdir -p p/res; echo 0 >p/res/conf; touch unrelated p/unrelated")
			t.Chdir(top + "/p")
			d := New("res/txt")
			if err := d.OpenForTasks(c.confined); err != nil {
				t.Fatal(err)
			}
			attempt(t, d, 0, "x", "echo x >x; "+c.task)
			if _, err := d.Commit(0, "x"); err != nil {
				t.Fatal(err)
			}
			if c.killed {
				_ = d.lock.Close()
				Recover("res/txt")
			} else if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			var kept []string
			for _, dir := range keptDirs("res/txt", "/above") {
				kept = slices.DeleteFunc(slices.Sorted(maps.Values(tree(t, dir))), func(s string) bool { return s == "/" })
				if err := os.RemoveAll(dir); err != nil {
					t.Fatal(err)
				}
			}
			shell(t, ".", "rm -rf res/txt/.sheaf-kept-files")
			want := files{"p/res/conf": "0", "p/res/txt/x": "x", "unrelated": "", "p/unrelated": ""}
			maps.Copy(want, c.want)
			if got := tree(t, top); !maps.Equal(got, want) || !slices.Equal(kept, c.kept) {
				t.Errorf("got %v and %q kept, want %v and %q", got, kept, want, c.kept)
			}
			if _, got := d.Above(); len(got) != c.unchanged {
				t.Errorf("got %s reported as unchanged, want %d", strings.Join(got, " "), c.unchanged)
			}
		})
	}
}

package outdir

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// TestRecoverAfterMove: a killed run is cleaned up in the same way after its project or its -o has got another path.
func TestRecoverAfterMove(t *testing.T) {
	recovered := map[string]string{"in/moved": "1", "in/read": "3", "kept/1/pack": "2", "kept/.gitignore": "*"}
	for _, c := range []struct {
		name, move, project, out string
		want                     map[string]string
	}{
		{"in place", "true", "home/work", "out", recovered},
		{"renamed", "mv home/work home/other", "home/other", "out", recovered},
		{"parent renamed", "mv home other", "other/work", "out", recovered},
		{"deeper", "mkdir a; mv home a", "a/home/work", "out", recovered},
		{"-o renamed", "mv home/work/out home/work/other", "home/work", "other", recovered},
		{"copied", "cp -a home/work copy; echo 2 >home/work/in/packed", "copy", "out", // no file has its identity
			map[string]string{"in/read": "3", "kept/0/moved": "1", "kept/1/pack": "2", "kept/2/part": "half", "kept/.gitignore": "*"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			shell(t, root, "mkdir -p home/work/in; cd home/work/in; echo 1 >moved; echo 2 >packed; echo 3 >read")
			t.Chdir(filepath.Join(root, "home/work"))
			d := open(t, "out")
			items := []string{"in/moved", "in/packed", "in/read"}
			err := d.RecordItems(len(items), func(partition int) ItemFiles {
				info, _ := os.Lstat(items[partition])
				return ItemFiles{Items: []FoundFile{Found(items[partition], info)}}
			})
			if err != nil {
				t.Fatal(err)
			}
			shell(t, ".", "a="+d.AbsStaging(0)+" b="+d.AbsStaging(1)+" c="+d.AbsStaging(2)+`; mkdir $a $b $c
				mv in/moved $a; cp in/packed $b/pack; rm in/packed; echo half >$c/part`)
			d.Release()

			shell(t, root, c.move)
			t.Chdir(filepath.Join(root, c.project))
			Recover(c.out)
			shell(t, ".", "mv "+c.out+"/.sheaf-kept-files/* kept; rm kept/WHY.txt; rmdir "+c.out+"/.sheaf-kept-files "+c.out)
			if got := tree(t, "."); !maps.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

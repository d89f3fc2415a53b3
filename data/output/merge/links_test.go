package merge

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/symlink"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLinksPointToTheirPartition checks that a link still leads to its partition's run.txt after the merge renamed
// that file.
func TestLinksPointToTheirPartition(t *testing.T) {
	for _, c := range []struct {
		conflict string
		in       []Partition
		want     string
	}{
		{"rename", []Partition{newPartition(0, "latest->run", "run"), newPartition(1, "latest->run", "run")},
			"latest->run; latest.p1->run.p1; run 0; run.p1 1:run"},
		{"rename", []Partition{newPartition(0, "a"), newPartition(1, "a", "d/l->../a", "k->d/l")}, "a 0; a.p1 1:a; d/l->../a.p1; k->a.p1"},
		{"rename", []Partition{newPartition(0, "k->x", "x"), newPartition(1, "k/y"), newPartition(2, "k->d", "d/f", "l->k/f")},
			"d/f 2; k.p0->x; k.p2->d; k/y 1; l->d/f; x 0"},
		{"rename", []Partition{newPartition(0, "d/f"), newPartition(1, "d/f", "d/g", "l->d")},
			"d/f 0; d/f.p1 1:d/f; d/g 1; l/f->../d/f.p1; l/g->../d/g"},
		{"rename", []Partition{newPartition(0, "d/f"), newPartition(1, "d/g", "l->d")}, "d/f 0; d/g 1; l->d"},
		{"rename", []Partition{newPartition(0, "a"), newPartition(1, "b/c", "l->b", "m->.//b/c")}, "a 0; b/c 1; l->b; m->.//b/c"},
		{"last", []Partition{newPartition(0, "latest->run", "run"), newPartition(1, "latest->run", "run")}, "latest->run; run 1"},
		{"last", []Partition{newPartition(0, "latest->run", "run"), newPartition(1, "run")}, "latest 0:run; run 1"},
		{"last", []Partition{newPartition(0, "d/f", "d/g", "l->d"), newPartition(1, "d/f")}, "d/f 1; d/g 0; l/f 0:d/f; l/g->../d/g"},
		{"last", []Partition{newPartition(0, "d/f", "l->d/f"), newPartition(1, "d")}, "d 1; l 0:d/f"},
		{"last", []Partition{newPartition(0, "e/f", "d/k->../e", "l->d"), newPartition(1, "d/k", "e/f")},
			`! link "l" of partition 0 leads to a directory in which "d/k", a link to another one, was replaced`},
		{"error", []Partition{newPartition(0, "l->x", "x"), newPartition(1, "y")}, "l->x; x 0; y 1"},
	} {
		for _, memory := range []int64{0, 1} { // 1 spills every item to disk
			got, _, err := runMerge(t, []sheaf.Output{{Name: "o", Merge: "union", OnConflict: c.conflict}}, c.in, memory)
			summary := formatFiles(got)
			if err != nil {
				summary = "! " + err.Error()
			}
			if want, failure := strings.CutPrefix(c.want, "! "); summary != c.want && (!failure || !strings.Contains(summary, want)) {
				t.Errorf("%s of %+v\n got %s\nwant %s", c.conflict, c.in, summary, c.want)
			}
		}
	}
}

// TestLinksProperty draws partitions that write the same paths and contain links. Each link must have the same target
// in the result as in its partition.
func TestLinksProperty(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		conflict := rapid.SampledFrom([]string{"rename", "last"}).Draw(r, "conflict")
		var list []Partition
		for i := range rapid.IntRange(1, 4).Draw(r, "partitions") {
			var paths []string
			targets := []string{"d", "d/e"}
			for _, p := range []string{"a", "d/a", "d/b", "d/e/a"} {
				if p == "d/e/a" || rapid.Bool().Draw(r, p) {
					paths, targets = append(paths, p), append(targets, p)
				}
			}
			for _, l := range []string{"k", "d/l"} {
				if rapid.Bool().Draw(r, l) {
					to := rapid.SampledFrom(targets).Draw(r, "to")
					if l == "d/l" {
						to = "../" + to
					}
					paths = append(paths, l+"->"+to)
				}
			}
			list = append(list, newPartition(i, paths...))
		}
		files, _, err := runMerge(r, []sheaf.Output{{Name: "o", Merge: "union", OnConflict: conflict}}, list, 0)
		if err != nil {
			if strings.Contains(err.Error(), "a link to another one") {
				return
			}
			r.Fatal(err)
		}
		result := map[string]sheaf.File{}
		for _, f := range files {
			result[f.Path] = f
		}
		read := func(p string) (string, error) { return result[p].Link, nil }
		for _, name := range []string{"k", "d/l"} {
			for i, p := range list {
				ownFiles := map[string]sheaf.File{}
				for _, f := range p.Files {
					ownFiles[f.Path] = f
				}
				if ownFiles[name].Link == "" {
					continue
				}
				linkPath := name
				for j, other := range list {
					has := strings.Contains(fmt.Sprint(other.Files), " "+name+" ")
					if has && conflict == "rename" && j < i {
						linkPath = fmt.Sprint(name, ".p", i)
					}
					if has && conflict == "last" && j > i {
						linkPath = ""
					}
				}
				if linkPath == "" {
					continue // replaced
				}
				target := path.Join(path.Dir(name), ownFiles[name].Link)
				for _, f := range p.Files {
					below, inside := strings.CutPrefix(f.Path, target)
					if !inside || f.Link != "" || below != "" && below[0] != '/' {
						continue
					}
					to, err := symlink.Resolve(linkPath+below, read)
					if err != nil || result[to].SHA256 != f.SHA256 {
						r.Fatalf("%s: %q of partition %d: got target %q with %q, %v, want %q\n%s",
							conflict, linkPath+below, i, to, result[to].SHA256, err, f.SHA256, formatFiles(files))
					}
				}
			}
		}
	})
}

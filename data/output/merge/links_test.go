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

// TestLinksLeadToTheirPartition checks that a link still leads to its partition's run.txt after the merge renamed
// that file.
func TestLinksLeadToTheirPartition(t *testing.T) {
	for _, c := range []struct {
		conflict string
		in       []Partition
		want     string
	}{
		{"rename", []Partition{made(0, "latest->run", "run"), made(1, "latest->run", "run")},
			"latest->run; latest.p1->run.p1; run 0; run.p1 1:run"},
		{"rename", []Partition{made(0, "a"), made(1, "a", "d/l->../a", "k->d/l")}, "a 0; a.p1 1:a; d/l->../a.p1; k->a.p1"},
		{"rename", []Partition{made(0, "k->x", "x"), made(1, "k/y"), made(2, "k->d", "d/f", "l->k/f")},
			"d/f 2; k.p0->x; k.p2->d; k/y 1; l->d/f; x 0"},
		{"rename", []Partition{made(0, "d/f"), made(1, "d/f", "d/g", "l->d")}, "d/f 0; d/f.p1 1:d/f; d/g 1; l/f->../d/f.p1; l/g->../d/g"},
		{"rename", []Partition{made(0, "d/f"), made(1, "d/g", "l->d")}, "d/f 0; d/g 1; l->d"},
		{"rename", []Partition{made(0, "a"), made(1, "b/c", "l->b", "m->.//b/c")}, "a 0; b/c 1; l->b; m->.//b/c"},
		{"last", []Partition{made(0, "latest->run", "run"), made(1, "latest->run", "run")}, "latest->run; run 1"},
		{"last", []Partition{made(0, "latest->run", "run"), made(1, "run")}, "latest 0:run; run 1"},
		{"last", []Partition{made(0, "d/f", "d/g", "l->d"), made(1, "d/f")}, "d/f 1; d/g 0; l/f 0:d/f; l/g->../d/g"},
		{"last", []Partition{made(0, "d/f", "l->d/f"), made(1, "d")}, "d 1; l 0:d/f"},
		{"last", []Partition{made(0, "e/f", "d/k->../e", "l->d"), made(1, "d/k", "e/f")},
			`! link "l" of partition 0 leads to a directory in which "d/k", a link to another one, was replaced`},
		{"error", []Partition{made(0, "l->x", "x"), made(1, "y")}, "l->x; x 0; y 1"},
	} {
		for _, memory := range []int64{0, 1} { // 1 spills every item to disk
			got, _, err := merged(t, []sheaf.Output{{Name: "o", Merge: "union", OnConflict: c.conflict}}, c.in, memory)
			said := show(got)
			if err != nil {
				said = "! " + err.Error()
			}
			if want, failure := strings.CutPrefix(c.want, "! "); said != c.want && (!failure || !strings.Contains(said, want)) {
				t.Errorf("%s of %+v\n got %s\nwant %s", c.conflict, c.in, said, c.want)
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
			goals := []string{"d", "d/e"}
			for _, p := range []string{"a", "d/a", "d/b", "d/e/a"} {
				if p == "d/e/a" || rapid.Bool().Draw(r, p) {
					paths, goals = append(paths, p), append(goals, p)
				}
			}
			for _, l := range []string{"k", "d/l"} {
				if rapid.Bool().Draw(r, l) {
					to := rapid.SampledFrom(goals).Draw(r, "to")
					if l == "d/l" {
						to = "../" + to
					}
					paths = append(paths, l+"->"+to)
				}
			}
			list = append(list, made(i, paths...))
		}
		files, _, err := merged(r, []sheaf.Output{{Name: "o", Merge: "union", OnConflict: conflict}}, list, 0)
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
				own := map[string]sheaf.File{}
				for _, f := range p.Files {
					own[f.Path] = f
				}
				if own[name].Link == "" {
					continue
				}
				at := name
				for j, other := range list {
					has := strings.Contains(fmt.Sprint(other.Files), " "+name+" ")
					if has && conflict == "rename" && j < i {
						at = fmt.Sprint(name, ".p", i)
					}
					if has && conflict == "last" && j > i {
						at = ""
					}
				}
				if at == "" {
					continue // replaced
				}
				target := path.Join(path.Dir(name), own[name].Link)
				for _, f := range p.Files {
					below, inside := strings.CutPrefix(f.Path, target)
					if !inside || f.Link != "" || below != "" && below[0] != '/' {
						continue
					}
					to, err := symlink.Resolve(at+below, read)
					if err != nil || result[to].SHA256 != f.SHA256 {
						r.Fatalf("%s: %q of partition %d leads to %q with %q, %v, want %q\n%s",
							conflict, at+below, i, to, result[to].SHA256, err, f.SHA256, show(files))
					}
				}
			}
		}
	})
}

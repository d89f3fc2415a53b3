package result

import (
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestNames(t *testing.T) {
	linux, mac, windows := rulesFor("linux", false), rulesFor("darwin", true), rulesFor("windows", true)
	for _, c := range []struct {
		rules nameRules
		paths string // in their order
		want  string
	}{
		{linux, "o/A o/a o/aux.txt o/a:b o/x. o/\xff", "o/A o/a o/aux.txt o/a:b o/x. o/\xff"},
		{windows, "o/aux.txt o/a:b o/x. o/a\\b o/\xff o/100% o/com10 o/lpt1 o/Nul.tar.gz",
			"o/%61ux.txt o/a%3Ab o/x%2E o/a%5Cb o/%FF o/100% o/com10 o/%6Cpt1 o/%4Eul.tar.gz"},
		{windows, "o/con/a.txt o/con/b. o/end./c", "o/%63on/a.txt o/%63on/b%2E o/end%2E/c"},
		{windows, "o/A o/a o/%61 o/ä o/Ä", "o/A o/%61 o/%2561 o/ä o/%C3%84"},
		{mac, "o/aux.txt o/a:b o/x. o/\xff", "o/aux.txt o/a:b o/x. o/%FF"},
		{mac, "o/\u00e9 o/e\u0301", "o/\u00e9 o/%65\u0301"},
		{mac, "o/Dir/a o/dir/b o/dir/A", "o/Dir/a o/dir/b o/dir/%41"}, // directories may be one, files may not
		{mac, "o/A o/a/x o/a/y", "o/A o/%61/x o/%61/y"},
		{mac, "o/A/x o/a", "o/A/x o/%61"},
		{rulesFor("darwin", false), "o/A o/a", "o/A o/a"},
		{rulesFor("linux", true), "o/A o/a o/a:b", "o/A o/%61 o/a%3Ab"},
	} {
		n := newNameMapper(c.rules)
		var got []string
		for p := range strings.FieldsSeq(c.paths) {
			got = append(got, n.file(p))
			if found := n.find(p); found != got[len(got)-1] {
				t.Errorf("%q is stored as %q, but found as %q", p, got[len(got)-1], found)
			}
		}
		if names := strings.Join(got, " "); names != c.want {
			t.Errorf("%+v:\n got %q\nwant %q", c.rules, names, c.want)
		}
	}
}

// TestNoNameIsLost checks with arbitrary names that no file gets the name of another, or of a directory.
func TestNoNameIsLost(t *testing.T) {
	component := rapid.StringOfN(rapid.RuneFrom([]rune("aAbB%6142:.é-")), 1, 3, -1).Filter(func(s string) bool {
		return s != "." && s != ".."
	})
	rapid.Check(t, func(t *rapid.T) {
		n := newNameMapper(rulesFor(rapid.SampledFrom([]string{"windows", "darwin"}).Draw(t, "system"), true))
		inUse := map[string]string{} // folded name: "file" or "dir"
		paths := rapid.SliceOfDistinct(rapid.SliceOfN(component, 1, 3), func(p []string) string { return path.Join(p...) }).Draw(t, "paths")
		for i, parts := range paths {
			p := path.Join(parts...)
			if slices.ContainsFunc(paths[:i], func(q []string) bool {
				other := path.Join(q...)
				return strings.HasPrefix(p, other+"/") || strings.HasPrefix(other, p+"/")
			}) {
				t.Skip("a file cannot be a directory")
			}
			name := n.fold(n.file(p))
			if previous := inUse[name]; previous != "" {
				t.Fatalf("%q gets the name %q of another %s", p, name, previous)
			}
			inUse[name] = "file"
			for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
				if inUse[dir] == "file" {
					t.Fatalf("%q is under the file %q", p, dir)
				}
				inUse[dir] = "dir"
			}
		}
	})
}

func TestDirectoryOnWindows(t *testing.T) {
	w := &fakeRun{}
	w.file("a:b", "1")
	w.file("Same", "2")
	w.file("same", "3")
	w.link("to", "same")
	dir, windows := t.TempDir(), rulesFor("windows", true)
	for range 2 { // the names are the same again
		s, err := writeWithRules(t.Context(), dir, w.source(), &windows, nil)
		if err != nil || s.Renamed != 2 {
			t.Fatalf("got %+v, %v, want 2 renamed files", s, err)
		}
		want := []string{"outputs/o/%73ame=3", "outputs/o/Same=2", "outputs/o/a%3Ab=1", "outputs/o/to->%73ame", "stderr=", "stdout="}
		if got := tree(t, dir); !slices.Equal(got, want) {
			t.Fatalf("got %q\nwant %q", got, want)
		}
	}
	var list struct{ Files []entry }
	data, err := os.ReadFile(filepath.Join(dir, listName))
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	if err != nil || list.Files[0].Path != "outputs/o/a%3Ab" || list.Files[0].Original != "outputs/o/a:b" || list.Files[1].Original != "" {
		t.Errorf("got %s, %v, want the original path of the renamed file", data, err)
	}
}

func TestFlat(t *testing.T) {
	for p, want := range map[string]string{
		"7/b.txt": "7-b.txt", "7/a/b.txt": "a/7-b.txt", "10/1-a/x": "-1-a/10-x", "10/-1-a/x": "--1-a/10-x", "3/1a/x-y": "1a/3-x-y",
		"top": "top",
	} {
		if got := flatten(p); got != want {
			t.Errorf("%s: got %s, want %s", p, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		component := rapid.StringOfN(rapid.RuneFrom([]rune("a1-")), 1, 4, -1)
		from := map[string]string{}
		for _, parts := range rapid.SliceOf(rapid.SliceOfN(component, 1, 3)).Draw(t, "paths") {
			p := "1/" + path.Join(parts...)
			name := flatten(p)
			if previous, used := from[name]; used && previous != p {
				t.Fatalf("%q and %q become %q", previous, p, name)
			}
			if from[name] = p; hasNumberPrefix(path.Dir(name)) && path.Dir(name)[0] != '-' {
				t.Fatalf("%q becomes %q, in a directory with the name of a file", p, name)
			}
		}
	})
}

func TestFlatLayout(t *testing.T) {
	w := &fakeRun{parts: []Partition{
		{Index: 0, Attempt: 1, Stdout: strings.NewReader("zero\n"), Stderr: strings.NewReader("0!")},
		{Index: 5, Attempt: 2, ExitCode: 3, Stdout: strings.NewReader("five\n"), Missing: [2]int64{9, 0}},
	}}
	w.file("0/a/x", "0x")
	w.file("5/a/x", "5x")
	w.link("5/l", "a/x")
	dir := t.TempDir()
	write(t, dir, w.source()) // the other layout disappears
	w.parts[0].Stdout, w.parts[0].Stderr, w.parts[1].Stdout = strings.NewReader("zero\n"), strings.NewReader("0!"),
		strings.NewReader("five\n")
	src := w.source()
	src.Flat = func(output string) bool { return output == "o" }
	write(t, dir, src)
	want := []string{
		"outputs/o/5-l->a/5-x", "outputs/o/a/0-x=0x", "outputs/o/a/5-x=5x",
		`partitions.jsonl={"partition":0,"attempt":1,"exit_code":0,"stdout_offset":0,"stdout_size":5,"stderr_offset":0,"stderr_size":2}
{"partition":5,"attempt":2,"exit_code":3,"stdout_offset":5,"stdout_size":5,"stdout_missing":9,"stderr_offset":2,"stderr_size":0}
`, "stderr=0!", "stdout=zero\nfive\n",
	}
	if got := tree(t, dir); !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
	if st, err := os.Stat(filepath.Join(dir, "partitions")); err == nil {
		t.Errorf("%s is still there", st.Name())
	}
}

package items

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// inTree changes to a new directory with these files. Each contains its name; "a -> b" is a link.
func inTree(t *testing.T, files ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for _, file := range files {
		name, target, link := strings.Cut(file, " -> ")
		err := os.MkdirAll(filepath.Dir(name), 0o755)
		if err == nil && link {
			err = os.Symlink(target, name)
		} else if err == nil {
			err = os.WriteFile(name, []byte(name), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestGlobsMatchBash(t *testing.T) {
	var files []string
	for _, dir := range []string{"", "a/", "a/a/", "a/b c/", "a-/", ".h/", "a/.h/", "b/a/b/"} {
		for _, name := range []string{"a.x", "ab.y", ".x", "B.x", "1", "n\nl.x", "[a].x", "\xff.x"} {
			files = append(files, dir+name)
		}
	}
	inTree(t, files...)
	t.Setenv("LC_ALL", "C")
	segment := rapid.SampledFrom([]string{"*", "**", "**", "a", "a*", "?", "*.x", ".*", "[ab]*", "[!a]*", "[[:upper:]]*", "*.{x,y}",
		"{a,b}",
		`\[a\].?`, `b\ c`, "?.x", "{1..2}", "."})
	rapid.Check(t, func(t *rapid.T) {
		glob := strings.Join(rapid.SliceOfN(segment, 1, 4).Draw(t, "segments"), "/")
		test := "-f"
		if rapid.Bool().Draw(t, "directories") && !strings.HasSuffix(glob, "**") {
			glob, test = glob+"/", "-d"
		}
		bash := exec.CommandContext(t.Context(), "bash", "-O", "globstar", "-O", "nullglob", "-c",
			fmt.Sprintf(`GLOBIGNORE=; for f in %s; do if [ %s "$f" ]; then printf '%%s\0' "$f"; fi; done`, glob, test))
		bash.Env = []string{"LC_ALL=C"}
		printed, err := bash.Output()
		if err != nil {
			t.Fatal(err)
		}
		var want []string
		for path := range strings.SplitSeq(string(printed), "\x00") {
			if path != "" && !slices.Contains(want, path) {
				want = append(want, path)
			}
		}
		if exists(glob) {
			want = []string{glob}
		}
		l, err := Read(t.Context(), Options{Args: []string{glob}})
		if (err != nil) != (want == nil) || err == nil && !slices.Equal(l.values, want) {
			t.Fatalf("%s: got %q, %v, want %q", glob, l.values, err, want)
		}
	})
}

// describe returns each partition as "members>out".
func describe(l *List) string {
	var list []string
	plan := l.Plan(nil, Budget{Bytes: 4, Cost: func(int) int { return 1 }})
	for p := range plan.Len() {
		var members []string
		for m := range plan.Members(p) {
			members = append(members, l.Values(m)...)
		}
		list = append(list, strings.Join(members, "+")+">"+plan.Out(p))
	}
	return strings.Join(list, " ")
}

func TestRead(t *testing.T) {
	inTree(t, "p/a.jpg", "p/x/b.jpg", "p/small/a.jpg", "p/x/loop -> ..", "p/y -> ../q", "p/old.jpg -> small/a.jpg", "q/c.jpg", "-d/e",
		"[a]",
		"r/s_R2", "r/s_R1", "r/t_R1", "r/t_R2", "r/u_R1")
	stdin := func(s string, o Options) Options { o.Stdin = strings.NewReader(s); return o }
	args := strings.Fields
	for _, c := range []struct {
		options Options
		want    string // or part of the error, after a !
	}{
		{Options{Args: args("p/**/*.jpg"), OutDir: "p/small"}, "p/a.jpg>a.jpg p/x/b.jpg>x/b.jpg p/y/c.jpg>y/c.jpg"},
		{Options{Args: args("p/*/"), OutDir: "p/small/"}, "p/x/>x p/y/>y"},
		{Options{Args: args("p/x/b.jpg p/a.jpg ./p/a.jpg"), OutDir: "o"}, "p/x/b.jpg>x/b.jpg p/a.jpg>a.jpg"},
		{Options{Args: args("[a] -d/*"), OutDir: "o"}, "[a]>[a] ./-d/e>e"},
		{Options{Args: args("[q]/../q/*"), OutDir: "o"}, "q/../q/c.jpg>q/%2E%2E/q/c.jpg"},
		{Options{Args: args("r/*"), BatchSize: 3}, "r/s_R1+r/s_R2+r/t_R1> r/t_R2+r/u_R1>"},
		{Options{Args: args("r/*"), BatchSize: 9}, "r/s_R1+r/s_R2+r/t_R1+r/t_R2> r/u_R1>"},
		{Options{Args: args("r/*"), MaxBytes: 12}, "r/s_R1+r/s_R2> r/t_R1+r/t_R2> r/u_R1>"},
		{Options{Args: args("r/*"), GroupBy: "([^/]*)_R", Uneven: true}, "r/s_R1+r/s_R2>s r/t_R1+r/t_R2>t r/u_R1>u"},
		{stdin("r/s_R2\nr/s_R1\n", Options{GroupBy: "(r)/(.)"}), "r/s_R2+r/s_R1>r_s"},
		{stdin("\uFEFFq/c.jpg\r\n\n-d/e", Options{OutDir: "o"}), "q/c.jpg>q/c.jpg ./-d/e>-d/e"},
		{stdin("x\r \ry\r", Options{}), "x>1 y>2"},
		{stdin("x\r\r\ny\r\r\n", Options{}), "x>1 y>2"},
		{stdin("\xff\xfex\x00\n\x00y\x00\n\x00", Options{}), "x>1 y>2"},
		{stdin("-n\nq\n-n\n", Options{}), "-n>1 q>2 -n>3"},
		{stdin("a\nb\x00\x00", Options{Null: true}), "a\nb>1 >2"},
		{stdin("", Options{BatchSize: 2}), ""},
		{Options{Sweep: []sheaf.Parameter{{Name: "a", Values: args("../x")}, {Name: "n", Values: args("1..2")}}},
			"../x+1>a=%2E%2E%2Fx,n=1 ../x+2>a=%2E%2E%2Fx,n=2"},
		{Options{Args: args("r/*"), GroupBy: "([^/]*)_R"}, `!, while "u" has 1 ["r/u_R1"]`},
		{Options{Args: args("r/[su]*"), GroupBy: "([^/]*)_R"}, `!, while "u" has 1`},
		{Options{Args: args("r/*"), GroupBy: "(s)_R"}, `!does not match "r/t_R1"`},
		{stdin("a_b-c\na-b_c\n", Options{GroupBy: "(.*)-(.*)"}), "!the same key"},
		{Options{Args: args("r/* *.png")}, `!"*.png" matches nothing`},
		{Options{Args: args("[pq]")}, "!only directories"},
		{Options{Args: args("q/*"), OutDir: "."}, "!never match below -o"},
		{Options{Args: args("gzip")}, "!no such file"},
		{Options{Args: args("{1..99999}{1..99999}")}, "!invalid glob"},
		{stdin("a\x00b", Options{}), "!add -0"},
		{stdin(strings.Repeat("a", 1<<20), Options{}), "!too long"},
		{Options{Args: args("q"), Rows: &rows.Table{Rows: &sheaf.Rows{}}}, "!-rows and files cannot be combined"},
	} {
		l, err := Read(t.Context(), c.options)
		want, fails := strings.CutPrefix(c.want, "!")
		if err != nil && (!fails || !strings.Contains(phrase.WithHint(err), want)) {
			t.Errorf("%+v: got %v, want %q", c.options, err, c.want)
		} else if err == nil && describe(l) != c.want {
			t.Errorf("%+v: got %q, want %q", c.options, describe(l), c.want)
		}
	}
}

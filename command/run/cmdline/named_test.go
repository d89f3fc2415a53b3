package cmdline

import (
	"slices"
	"strings"
	"testing"

	"mvdan.cc/sh/v3/pattern"
)

func TestWorkDirWords(t *testing.T) {
	for script, want := range map[string]string{
		"cat * {}": "*", "for f in ./*.*; do diff $f {}; done": "./*.*", "grep -rn {} .": ".", "tar czf {}.tgz .": ".",
		"jq . {}": "", `expr {} '*' 2 \* $((2 * 3))`: "", "tar xf {} -C .": "", "grep . {}": "", "case {} in *) ;; esac": "",
	} {
		c, err := parse(t, table("1", "a"), script)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.WorkDirWords(), " "); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

// TestAttachedPaths: a path within a word is compared and travels, also if a row has it or a part of it.
func TestAttachedPaths(t *testing.T) {
	for _, lead := range []string{"", "-I", "--opt=", "k=", "@", "a,", "a:"} {
		for script, value := range map[string]string{"tool " + lead + "../d/{}.x": "a", "tool " + lead + "{}": "../d/a.x",
			"tool {}": strings.Replace(lead, ",", ";", 1) + "../d/a.x", "tool {} " + lead + "../d/a.x": ""} {
			c, err := parse(t, table("1", value), script)
			if err != nil {
				t.Fatal(err)
			}
			if got := c.NamedFiles()(0); value != "" && !slices.Contains(got, "../d/a.x") && !slices.Contains(got, "../d/a.x/.") {
				t.Errorf("%s with %q: got %q, want the path among those that are compared", script, value, got)
			}
			fixed, ofMember := c.Names()
			if got := append(fixed, ofMember(0)...); script != "tool {}" && !slices.Contains(got, Name{Text: "../d/a.x"}) {
				t.Errorf("%s with %q: got %v, want the path among those that travel", script, value, got)
			}
		}
	}
}

// FuzzNamedPaths checks that all members have equally many paths, and that a value never makes one a glob.
func FuzzNamedPaths(f *testing.F) {
	for _, script := range []string{`cat {.}_*.txt "{//}/conf" >{}.log`, `x="$(cat ~/{/.}.{a,b})" y {}_$i`, `cat ) '{}`, `ls {}[ \{}`} {
		f.Add(script)
	}
	f.Fuzz(func(t *testing.T, script string) {
		c, err := parse(t, table("1", "d/a.x", `d*/[a]?\.x`), "tool", script)
		if err != nil {
			return
		}
		plain, special := c.NamedPaths()(0), c.NamedPaths()(1)
		if !strings.ContainsAny(script, `\[$`) &&
			!slices.EqualFunc(plain, special, func(a, b string) bool { return pattern.HasMeta(a, 0) == pattern.HasMeta(b, 0) }) ||
			len(plain) != len(special) {
			t.Errorf("%q: got %q, want the same globs as in %q", script, special, plain)
		}
	})
}

func TestValueGlobs(t *testing.T) {
	t.Chdir(t.TempDir())
	for value, want := range map[string]string{
		"idx/hg": "idx/hg.*", "a.fq,b.fq": "a.fq b.fq", "raw/*.fq": "raw/*.fq", "a.fq": "", "0.1,0.2": "", "a, b": "", "https://h/a?b": "",
	} {
		if got := strings.Join(appendValueGlobs(nil, []string{value}), " "); got != want {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}

package shard

import (
	"errors"
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"
	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
)

// globMatches matches a path below the base with a parsed glob, like doublestar.Match.
func globMatches(t interface{ Fatal(...any) }, formatted, path string) bool {
	r, err := Compile(&sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Mount: "/b"}},
		Split: &sheaf.Split{Glob: formatted, Match: sheaf.MatchAny}})
	if err != nil {
		t.Fatal(err)
	}
	matched, _ := newMatcher(r).match("/b/" + path)
	return matched
}

func TestGlobLanguage(t *testing.T) {
	for _, c := range []struct {
		glob    string
		matches []string
		not     []string
	}{
		{"/*", []string{"a", ".hidden", "a b", "\xff"}, []string{"a/b"}},
		{"*", []string{"a", ".hidden"}, []string{"a/b"}},
		{"/*/*", []string{"a/b"}, []string{"a", "a/b/c"}},
		{"/a*z", []string{"az", "abz"}, []string{"a", "aza", "a/z"}},
		{"/?.txt", []string{"a.txt", "é.txt", "\xff.txt"}, []string{"ab.txt", ".txt", "\xff\xfe.txt"}},
		{"/**", []string{"a", "a/b", "a/b/c"}, nil},
		{"/**/*.jpg", []string{"x.jpg", "a/x.jpg", "a/b/x.jpg"}, []string{"x.png", "a/x.jpg/y"}},
		{"/a/**", []string{"a", "a/b", "a/b/c"}, []string{"ab", "b"}},
		{"/a/**/z", []string{"a/z", "a/b/z", "a/b/c/z"}, []string{"z", "a", "a/zz"}},
		{"/**/a/**/b", []string{"a/b", "x/a/y/b", "a/a/b/b"}, []string{"a", "b/a"}},
		{"/[a-c]x", []string{"ax", "cx"}, []string{"dx", "x"}},
		{"/[^a-c]x", []string{"dx"}, []string{"ax"}},
		{"/[!a]x", []string{"bx"}, []string{"ax"}},
		{"/{a,b*}/c", []string{"a/c", "b/c", "bb/c"}, []string{"c/c"}},
		{"/{a,b/c}.txt", []string{"a.txt", "b/c.txt"}, []string{"b.txt", "a/c.txt"}},
		{"/{a,{b,c}d}", []string{"a", "bd", "cd"}, []string{"b", "d"}},
		{"/{[,],x}", []string{",", "x"}, []string{"[", "]"}},
		{"/x{,y}", []string{"x", "xy"}, nil},
		{`/\*`, []string{"*"}, []string{"a", `\*`}},
		{`/\{a,b\}`, []string{"{a,b}"}, []string{"a"}},
		{`/a\?`, []string{"a?"}, []string{"ab"}},
		{`/[\]]`, []string{"]"}, []string{`\`}},
		{"/{a}", []string{"a"}, []string{"{a}"}},
		{"/{08..10}", []string{"08", "10"}, []string{"8", "11"}},
		{"/[[:digit:]_]x", []string{"1x", "_x"}, []string{"ax", "d]x"}},
		{"/[]a]", []string{"]", "a"}, []string{"b"}},
		{"/[a-]", []string{"-", "a"}, []string{"b"}},
		{"/[+-0]", []string{"+", ".", "0"}, []string{"1"}},
		{"/A", []string{"A"}, []string{"a"}},
		{"//a///b", []string{"a/b"}, nil},
		{"/./a/./b", []string{"a/b"}, nil},
		{"./a", []string{"a"}, nil},
		{"/a,b", []string{"a,b"}, nil},
		{"/a]", []string{"a]"}, nil},
		{"/...", []string{"..."}, []string{".."}},
	} {
		for _, p := range c.matches {
			if !globMatches(t, c.glob, p) {
				t.Errorf("glob %q, path %q: got no match, want one", c.glob, p)
			}
		}
		for _, p := range c.not {
			if globMatches(t, c.glob, p) {
				t.Errorf("glob %q, path %q: got a match, want none", c.glob, p)
			}
		}
	}
}

func TestMalformedGlobs(t *testing.T) {
	for _, c := range []struct{ glob, wantText string }{
		{"", "is empty"},
		{"/[a", "[ that is not closed"},
		{"/[a-", "[ that is not closed"},
		{"/[", "[ that is not closed"},
		{`/[a\`, "[ that is not closed"},
		{"/[]", "empty class"},
		{"/[!]", "empty class"},
		{"/[z-a]", "range z-a"},
		{"/{a,b", "{ that is not closed"},
		{"/a}", "no { opened"},
		{`/a\`, "ends in a backslash"},
		{`/a\/b`, "escapes a slash"},
		{"/../a", `".."`},
		{"../*", `".."`},
		{"/a/..", `".."`},
		{"/{..,a}/b", `".."`},
		{"/{a/..,b}/c", `".."`},
		{`/.\./a`, `".."`},
		{"/{**,a}/b", "** inside braces"},
		{"/{a/**,b}", "** inside braces"},
		{"/a**", "shares its segment"},
		{"/**.jpg", "shares its segment"},
		{"/***", "shares its segment"},
		{"/{Z..a}", "mixes capital and small letters"},
		{"/x{z..A..2}*", "mixes capital and small letters"},
		{"/a/**b/c", "shares its segment"},
		{"/a\x00", "is not text"},
		{"/\xff", "is not text"},
		{"/" + strings.Repeat("a", glob.MaxBytes), "4097 bytes"},
		{strings.Repeat("/a", 64), "segments"},
		{"/" + strings.Repeat("{a,b}", 11), "too many patterns"},
		{"/" + strings.Repeat("{", 2000) + strings.Repeat("}", 2000), ""},
		{strings.Repeat("/{a/b,c/d}", 11), "too many patterns"},
	} {
		err := (&Rule{inputs: []sheaf.Input{{Mount: "/b"}}}).setGlob("", c.glob, "")
		var e *sheaf.Error
		if c.wantText == "" {
			continue // checks only that parsing is fast and does not panic
		}
		if !errors.As(err, &e) {
			t.Errorf("glob %.40q: got %v, want a *sheaf.Error", c.glob, err)
			continue
		}
		if e.Class != sheaf.Invalid || e.Field != "split.glob" || e.Hint == "" || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("glob %.40q: %s error %q at %q, hint %q; want one that says %q", c.glob, e.Class, e, e.Field, e.Hint, c.wantText)
		}
	}
}

// drawGlob draws well-formed globs over a small alphabet.
func drawGlob(t *rapid.T) string {
	piece := rapid.SampledFrom([]string{"a", "b", "ab", "*", "?", "[ab]", "[^a]", "{a,b}", "{a*,b?}", "{ab,c}", ".a", `\*`, "é"})
	var segs []string
	for range rapid.IntRange(1, 4).Draw(t, "segments") {
		if rapid.IntRange(0, 4).Draw(t, "deep") == 0 {
			if len(segs) > 0 && segs[len(segs)-1] == "**" {
				continue // the library requires a name for one of two **, unlike "zero or more"
			}
			segs = append(segs, "**")
			continue
		}
		pattern := ""
		for range rapid.IntRange(1, 3).Draw(t, "pieces") {
			p := piece.Draw(t, "piece")
			if strings.HasSuffix(pattern, "*") && !strings.HasSuffix(pattern, `\*`) && strings.HasPrefix(p, "*") {
				continue
			}
			pattern += p
		}
		segs = append(segs, pattern)
	}
	if len(segs) == 0 || segs[len(segs)-1] == "**" {
		segs = append(segs, "*") // after a wildcard, the library's last ** does not match zero names
	}
	return strings.Join(segs, "/")
}

func drawPath(t *rapid.T) string {
	name := rapid.SampledFrom([]string{"a", "b", "ab", "ba", "aab", ".a", "*", "é", "aé", "\xff", "c"})
	return strings.Join(rapid.SliceOfN(name, 1, 5).Draw(t, "path"), "/")
}

// TestGlobIsDoublestar compares the matcher with the doublestar library, whose syntax it uses.
func TestGlobIsDoublestar(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pattern, path := drawGlob(t), drawPath(t)
		// In the library, a negated class can match a slash; ours cannot.
		want, err := doublestar.Match(strings.ReplaceAll(pattern, "[^a]", "[^a/]"), path)
		if err != nil {
			t.Fatal(pattern, err)
		}
		if got := globMatches(t, pattern, path); got != want {
			t.Fatalf("glob %q, path %q: got %v, want %v as in doublestar", pattern, path, got, want)
		}
	})
}

func FuzzGlob(f *testing.F) {
	for _, s := range []string{"/*", "/**/*.jpg", "{a,b/c}[x-z]", `\[`, "/{[,],{a,b}}", "//./a", "/[^", "/{{{{", "a**",
		strings.Repeat("{a,", 50)} {
		f.Add(s, "a/b.jpg")
	}
	f.Fuzz(func(t *testing.T, formatted, path string) {
		r, err := Compile(&sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Mount: "/b"}}, Split: &sheaf.Split{Glob: formatted}})
		if err != nil {
			if sheaf.ClassOf(err) != sheaf.Invalid {
				t.Fatalf("glob %q: got class %s, %v, want Invalid", formatted, sheaf.ClassOf(err), err)
			}
			return
		}
		if !glob.IsExtended(formatted) && !doublestar.ValidatePattern(formatted) {
			t.Fatalf("malformed glob %q: got no error, want one", formatted)
		}
		p := "/b/" + strings.Trim(path, "/")
		matched, _ := newMatcher(r).match(p)
		if matched && p != "/b/" && !r.Descend(p[:strings.LastIndexByte(p, '/')]) {
			t.Fatalf("glob %q matches %q: got its directory skipped, want it descended", formatted, p)
		}
	})
}

package shard

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"
	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

var twoInputs = []sheaf.Input{{Name: "a", Mount: "/a"}, {Name: "b", Mount: "/b"}}

func leaf(input, glob, key string) sheaf.Combine {
	return sheaf.Combine{Kind: "over", Over: &sheaf.Over{Input: input, Glob: glob, Key: key}}
}

func outer(c sheaf.Combine) sheaf.Combine {
	o := *c.Over
	o.Outer = true
	return sheaf.Combine{Kind: "over", Over: &o}
}

func combine(kind string, parts ...sheaf.Combine) sheaf.Combine {
	return sheaf.Combine{Kind: kind, Of: parts}
}

// formatTuples formats shards as "key(path path) key(path) | …".
func formatTuples(shards []sheaf.Shard) string {
	var all []string
	for _, s := range shards {
		var one []string
		for _, d := range s.Data {
			var paths []string
			for _, a := range d.Atoms {
				paths = append(paths, a.Path)
			}
			one = append(one, d.Key+"("+strings.Join(paths, " ")+")")
		}
		all = append(all, strings.Join(one, " "))
	}
	return strings.Join(all, " | ")
}

func TestCombinations(t *testing.T) {
	list := slices.Concat(tree(0, "/a/", "/a/1.x", "/a/2.x", "/a/2.y", "/a/d/e"), tree(1, "/b/", "/b/2", "/b/3"))
	byName := `^/([0-9])`
	a, b := leaf("a", "/[12].*", byName), leaf("b", "/*", byName)
	plainA, plainB := leaf("a", "/*.x", ""), leaf("b", "/*", "")
	for _, c := range []struct {
		name    string
		combine sheaf.Combine
		batch   int
		want    string
	}{
		{"cross, the first outermost", combine("cross", plainA, plainB), 2, "(/a/1.x /b/2) (/a/1.x /b/3) | (/a/2.x /b/2) (/a/2.x /b/3)"},
		{"cross, the other way", combine("cross", plainB, plainA), 3, "(/b/2 /a/1.x) (/b/2 /a/2.x) (/b/3 /a/1.x) | (/b/3 /a/2.x)"},
		{"cross with itself", combine("cross", plainB, plainB), 4, "(/b/2 /b/2) (/b/2 /b/3) (/b/3 /b/2) (/b/3 /b/3)"},
		{"union in the order written", combine("union", plainB, plainA), 3, "(/b/2) (/b/3) (/a/1.x) | (/a/2.x)"},
		{"join", combine("join", a, b), 1, "2(/a/2.x /b/2) | 2(/a/2.y /b/2)"},
		{"left outer", combine("join", outer(a), b), 9, "1(/a/1.x) 2(/a/2.x /b/2) 2(/a/2.y /b/2)"},
		{"full outer", combine("join", outer(a), outer(b)), 9, "1(/a/1.x) 2(/a/2.x /b/2) 2(/a/2.y /b/2) 3(/b/3)"},
		{"group", combine("group", a, b), 1, "1(/a/1.x) | 2(/a/2.x /a/2.y /b/2) | 3(/b/3)"},
		{"a directory", combine("cross", leaf("a", "/d", ""), plainB), 2, "(/a/d /b/2) (/a/d /b/3)"},
		{"a whole input", combine("cross", leaf("a", "/", ""), plainB), 2, "(/a /b/2) (/a /b/3)"},
		{"union of crosses", combine("union", combine("cross", plainA, plainB), plainB), 9,
			"(/a/1.x /b/2) (/a/1.x /b/3) (/a/2.x /b/2) (/a/2.x /b/3) (/b/2) (/b/3)"},
		{"cross of a join", combine("cross", leaf("a", "/1.x", ""), combine("join", a, b)), 9, "(/a/1.x /a/2.x /b/2) (/a/1.x /a/2.y /b/2)"},
		{"join of a union", combine("join", combine("union", a, b), b), 9, "2(/a/2.x /b/2) 2(/a/2.y /b/2) 2(/b/2 /b/2) 3(/b/3 /b/3)"},
		{"join of a cross", combine("join", combine("cross", leaf("a", "/1.x", ""), b), a), 9,
			"2(/a/1.x /b/2 /a/2.x) 2(/a/1.x /b/2 /a/2.y)"},
		{"group of a join", combine("group", combine("join", a, b), b), 1, "2(/a/2.x /b/2 /a/2.y /b/2 /b/2) | 3(/b/3)"},
	} {
		rule := sheaf.Split{Combine: &c.combine, BatchSize: c.batch, GroupRest: sheaf.GroupRestDrop}
		shards, stats, err := split(twoInputs, rule, list, 3)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got := formatTuples(shards); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
		if stats.Partitions != len(shards) || stats.Listed != int64(len(list)) {
			t.Errorf("%s: got %+v, want %d partitions and %d entries", c.name, stats, len(shards), len(list))
		}
	}
}

func TestFirstBlockOfAJoinNeedsPartners(t *testing.T) {
	list := slices.Concat(tree(0, "/a/", "/a/1"), tree(1, "/b/", "/b/1", "/b/2"))
	few, many := leaf("a", "/*", "^/(.)"), leaf("b", "/*", "^/(.)")
	for name, c := range map[string]struct {
		combine                sheaf.Combine
		rest, wantErr, warning string
	}{
		"a missing partner": {combine: combine("join", many, few), wantErr: `no partner for 1 path of its first block: "/b/2"`},
		"within a cross":    {combine: combine("cross", leaf("a", "/", ""), combine("join", many, few)), wantErr: `"/b/2"`},
		"all have partners": {combine: combine("join", many, many)},
		"a catalogue":       {combine: combine("join", few, many), warning: `1 path has no partner in the join, and no task: "/b/2"`},
		"outer":             {combine: combine("join", outer(many), few)},
		"dropped":           {combine: combine("join", many, few), rest: sheaf.GroupRestDrop},
	} {
		_, stats, err := split(twoInputs, sheaf.Split{Combine: &c.combine, BatchSize: 1, GroupRest: c.rest}, list, 9)
		if (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: got %v, want the error %q", name, err, c.wantErr)
		}
		if got := strings.Join(stats.Warnings, "\n"); got != c.warning {
			t.Errorf("%s: got the warnings %q, want %q", name, got, c.warning)
		}
	}
}

// TestKeyOfCross: for a task with ${item.key}, a tuple has the keys of its joins and groups.
func TestKeyOfCross(t *testing.T) {
	list := slices.Concat(tree(0, "/a/", "/a/1", "/a/2"), tree(1, "/b/", "/b/1", "/b/2"))
	a, b := leaf("a", "/*", "^/(.)"), leaf("b", "/*", "^/(.)")
	join, group, whole := combine("join", a, b), combine("group", a, b), leaf("b", "/", "")
	for _, c := range []struct {
		cross sheaf.Combine
		want  []string
	}{
		{combine("cross", join, whole), []string{"1", "2"}},
		{combine("cross", whole, combine("cross", group, whole)), []string{"1", "2"}},
		{combine("cross", join, whole, group), []string{"1/1", "1/2", "2/1", "2/2"}},
		{combine("join", combine("cross", join, whole), b), []string{"1", "2"}},
	} {
		task := sheaf.Task{Env: map[string]string{"KEY": "${item.key}"}}
		rule, err := Compile(&sheaf.Job{Inputs: twoInputs, Split: &sheaf.Split{Combine: &c.cross, Each: true}, Task: task})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		s := NewSplitter(rule, func(v *View) error {
			got = append(got, v.Key)
			return nil
		})
		if err := s.Add(list); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Finish(); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("got keys %q, %v, want %q", got, err, c.want)
		}
	}
}

// userError returns the user error in err, or nil.
func userError(err error) *sheaf.Error {
	var e *sheaf.Error
	errors.As(err, &e)
	return e
}

func TestCombineRejects(t *testing.T) {
	key := `([0-9])`
	a, b := leaf("a", "/*", ""), leaf("b", "/*", "")
	ka, kb := leaf("a", "/*", key), leaf("b", "/*", key)
	for _, c := range []struct {
		combine sheaf.Combine
		also    func(*sheaf.Split)
		field   string
	}{
		{combine("cross", a), nil, "split.combine.of"},
		{combine("join", ka, b), nil, "split.combine.of[1].over.key"},
		{combine("cross", ka, b), nil, "split.combine.of[0].over.key"},
		{combine("cross", a, outer(b)), nil, "split.combine.of[1].over.outer"},
		{combine("group", ka, outer(kb)), nil, "split.combine.of[1].over.outer"},
		{combine("join", combine("union", outer(ka), kb), kb), nil, "split.combine.of[0].of"},
		{combine("join", combine("cross", a, b), kb), nil, "split.combine.of[0].kind"},
		{combine("join", combine("cross", ka, kb), kb), nil, "split.combine.of[0].kind"},
		{combine("join", ka, leaf("b", "/*", "[0-9]")), nil, "split.combine.of[1].over.key"},
		{combine("join", ka, leaf("b", "/*", "(")), nil, "split.combine.of[1].over.key"},
		{combine("cross", a, leaf("c", "/*", "")), nil, "split.combine.of[1].over.input"},
		{combine("cross", a, leaf("b", "/[", "")), nil, "split.combine.of[1].over.glob"},
		{combine("cross", a, b), func(s *sheaf.Split) { s.Glob = "/*" }, "split.glob"},
		{combine("cross", a, b), func(s *sheaf.Split) { s.GroupBy = "(x)" }, "split.group_by"},
	} {
		s := &sheaf.Split{Combine: &c.combine}
		if c.also != nil {
			c.also(s)
		}
		_, err := Compile(&sheaf.Job{Inputs: twoInputs, Split: s})
		if e := userError(err); e == nil || e.Class != sheaf.Invalid || e.Field != c.field || e.Hint == "" {
			t.Errorf("%+v: %#v, want an error at %s", c.combine, err, c.field)
		}
	}
}

func TestEmptyCombination(t *testing.T) {
	list := slices.Concat(tree(0, "/a/", "/a/1"), tree(1, "/b/", "/b/2", "/b/x"))
	for _, c := range []struct {
		combine  sheaf.Combine
		field    string
		wantText string
	}{
		{combine("cross", leaf("a", "/*", ""), leaf("b", "/z*", "")), "split.combine.of[1].over.glob", "/z*"},
		{combine("join", leaf("a", "/*", "(.)$"), leaf("b", "/[0-9]", "(.)$")), "split.combine", `input "a" has 1 key such as "1"`},
		{combine("join", leaf("a", "/*", "([0-9])"), leaf("b", "/*", "([0-9])")), "split.combine.of[1].over.key", "/b/x"},
	} {
		rule := sheaf.Split{Combine: &c.combine, BatchSize: 1, GroupRest: sheaf.GroupRestDrop}
		_, _, err := split(twoInputs, rule, list, 9)
		if e := userError(err); e == nil || e.Field != c.field || !strings.Contains(e.Error(), c.wantText) {
			t.Errorf("%#v, want %q at %s", err, c.wantText, c.field)
		}
		rule.AllowEmpty = true
		shards, _, err := split(twoInputs, rule, list, 9)
		if strings.HasSuffix(c.field, "key") != (err != nil) || len(shards) > 0 {
			t.Errorf("with allow_empty: got %v, %v, want no shards, and an error only about a key", shards, err)
		}
	}
}

// TestLargeProductsAreRejectedEarly checks that 10^16 tuples are rejected immediately.
func TestLargeProductsAreRejectedEarly(t *testing.T) {
	var paths []string
	for i := range 10_000 {
		paths = append(paths, fmt.Sprintf("/a/%d", i))
	}
	list := slices.Concat(tree(0, paths...), tree(1, "/b/1"))
	all := leaf("a", "/*", "")
	for batch, wantText := range map[int]string{1: "10000 partitions", 100: "10000000000000000 data", 0: "100000000 data"} {
		_, _, err := split(twoInputs,
			sheaf.Split{Combine: &sheaf.Combine{Kind: "cross", Of: []sheaf.Combine{all, all, all, all}}, BatchSize: batch}, list, 999)
		if e := userError(err); e == nil || e.Class != sheaf.Invalid || e.Limit == "" {
			t.Errorf("batches of %d: %v, want an error of %s", batch, err, wantText)
		}
	}
}

func TestSharedAtomsCountOnce(t *testing.T) {
	list := slices.Concat(tree(0, "/a/", "/a/model=1000"), tree(1, "/b/", "/b/1=1", "/b/2=1", "/b/3=1"))
	cross := combine("cross", leaf("a", "/*", ""), leaf("b", "/*", ""))
	shards, _, err := split(twoInputs, sheaf.Split{Combine: &cross, MaxBytes: 1002}, list, 9)
	if got := formatTuples(shards); err != nil || got != "(/a/model /b/1) (/a/model /b/2) | (/a/model /b/3)" || shards[0].Bytes() != 1002 {
		t.Errorf("got %s, %v, want two shards, the first of 1002 bytes", got, err)
	}
	shards, stats, err := split(twoInputs, sheaf.Split{Combine: &cross, Partitions: 3}, list, 9)
	if err != nil || len(shards) != 3 || stats.Largest != 1001 {
		t.Errorf("got %s, %+v, %v, want 3 shards of at most 1001 bytes", formatTuples(shards), stats, err)
	}
}

// drawCombine draws an expression. keyed ones are parts of a join or group.
func drawCombine(t *rapid.T, depth int, keyed bool) sheaf.Combine {
	if depth == 0 || rapid.IntRange(0, 2).Draw(t, "leaf") == 0 {
		o := &sheaf.Over{
			Input: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "input"),
			Glob:  rapid.SampledFrom([]string{"/*", "/**", "/[ab]*", "/*/*", "/a"}).Draw(t, "glob"),
		}
		if keyed {
			o.Key = rapid.SampledFrom([]string{"^/(.)", "(.)$", "^/(.)(.?)"}).Draw(t, "key")
		}
		return sheaf.Combine{Kind: "over", Over: o}
	}
	c := sheaf.Combine{Kind: rapid.SampledFrom([]string{"cross", "union", "join", "group"}).Draw(t, "kind")}
	n := rapid.IntRange(2, 3).Draw(t, "parts")
	chosen := rapid.IntRange(0, n-1).Draw(t, "keyed part")
	for i := range n {
		needsKey := c.Kind == "join" || c.Kind == "group" || keyed && (c.Kind == "union" || i == chosen)
		part := drawCombine(t, depth-1, needsKey)
		for !needsKey && c.Kind == "cross" && keyed && HasKey(&part) {
			part = drawCombine(t, 0, false) // one part of such a cross has the key
		}
		if c.Kind == "join" && part.Over != nil {
			part.Over.Outer = rapid.Bool().Draw(t, "outer")
		}
		c.Of = append(c.Of, part)
	}
	return c
}

// modelDatum is a tuple with its key, built in the simplest way.
type modelDatum struct {
	key   string
	paths []string
}

// modelMaxData is the maximum number of data that the model builds; larger cases are skipped.
const modelMaxData = 5000

// modelData evaluates an expression by its definition. It may stop after modelMaxData data.
func modelData(c sheaf.Combine, list []sheaf.Entry) []modelDatum {
	if o := c.Over; o != nil {
		return modelOver(o, list)
	}
	var parts [][]modelDatum
	for _, p := range c.Of {
		part := modelData(p, list)
		if len(part) > modelMaxData {
			return part
		}
		parts = append(parts, part)
	}
	switch c.Kind {
	case "union":
		return slices.Concat(parts...)
	case "cross":
		return modelCross(parts)
	}
	var keys []string
	for _, p := range parts {
		for _, d := range p {
			keys = append(keys, d.key)
		}
	}
	slices.Sort(keys)
	var all []modelDatum
	for _, k := range slices.Compact(keys) {
		var own, outer [][]modelDatum
		whole := true
		for i, p := range parts {
			ok := slices.DeleteFunc(slices.Clone(p), func(d modelDatum) bool { return d.key != k })
			if len(ok) == 0 {
				whole = false
				continue
			}
			own = append(own, ok)
			if o := c.Of[i].Over; o != nil && o.Outer {
				outer = append(outer, ok)
			}
		}
		switch {
		case c.Kind == "group":
			g := modelDatum{key: k}
			for _, d := range slices.Concat(own...) {
				g.paths = append(g.paths, d.paths...)
			}
			all = append(all, g)
			continue
		case !whole:
			own = outer
		}
		if len(own) > 0 {
			for _, d := range modelCross(own) {
				all = append(all, modelDatum{k, d.paths})
			}
		}
	}
	return all
}

func modelOver(o *sheaf.Over, list []sheaf.Entry) (all []modelDatum) {
	root := "/" + o.Input
	var dirs []string
	for _, e := range list {
		if !strings.HasPrefix(e.Path, root+"/") {
			continue
		}
		ok, _ := doublestar.Match(strings.Trim(o.Glob, "/"), e.Path[len(root)+1:])
		if strings.Contains(o.Glob, "**") {
			ok = ok && e.Kind == sheaf.EntryFile
		}
		if !ok || slices.ContainsFunc(dirs, func(d string) bool { return strings.HasPrefix(e.Path, d+"/") }) {
			continue
		}
		if e.Kind == sheaf.EntryDir {
			dirs = append(dirs, e.Path)
		}
		d := modelDatum{paths: []string{e.Path}}
		if o.Key != "" {
			d.key = strings.Join(regexp.MustCompile(o.Key).FindStringSubmatch(e.Path[len(root):])[1:], "/")
		}
		all = append(all, d)
	}
	return all
}

func modelCross(parts [][]modelDatum) []modelDatum {
	all := []modelDatum{{}}
	for _, p := range parts {
		var next []modelDatum
		for _, left := range all {
			for _, right := range p {
				if len(next) <= modelMaxData {
					next = append(next, modelDatum{left.key + right.key, slices.Concat(left.paths, right.paths)})
				}
			}
		}
		all = next
	}
	return all
}

func TestCombinationsFollowTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := drawTree(t)
		b := drawTree(t)
		list := slices.Clone(a)
		for i := range list {
			list[i].Path = "/a" + strings.TrimPrefix(list[i].Path, "/in")
		}
		for _, e := range b {
			e.Path, e.Input = "/b"+strings.TrimPrefix(e.Path, "/in"), 1
			list = append(list, e)
		}
		sortEntries(list)
		c := drawCombine(t, 3, false)
		for c.Over != nil {
			c = drawCombine(t, 3, false)
		}
		want := modelData(c, list)
		if len(want) > modelMaxData {
			return
		}
		rule := sheaf.Split{Combine: &c, BatchSize: rapid.IntRange(1, 9).Draw(t, "batch"), AllowEmpty: true,
			Stable: rapid.Bool().Draw(t, "stable"), GroupRest: sheaf.GroupRestDrop}
		compiled, err := Compile(&sheaf.Job{Inputs: twoInputs, Split: &rule})
		if err != nil {
			t.Fatal(err)
		}
		pruned := map[string]bool{}
		seen := slices.DeleteFunc(slices.Clone(list), func(e sheaf.Entry) bool {
			dir := e.Path[:strings.LastIndexByte(e.Path, '/')]
			if e.Kind == sheaf.EntryDir {
				pruned[e.Path] = pruned[dir] || !compiled.Descend(e.Path)
			}
			return pruned[dir]
		})
		shards, stats, err := split(twoInputs, rule, seen, 7)
		if err != nil {
			t.Fatal(err)
		}
		var got []sheaf.Datum
		for _, s := range shards {
			if !rule.Stable && len(s.Data) != rule.BatchSize && s.Index != len(shards)-1 {
				t.Fatalf("shard %d: got %d data, want %d", s.Index, len(s.Data), rule.BatchSize)
			}
			got = append(got, s.Data...)
		}
		if len(got) != len(want) {
			t.Fatalf("%d data, want %d: %v", len(got), len(want), want)
		}
		atoms := 0
		for i, d := range got {
			var paths []string
			for _, a := range d.Atoms {
				paths = append(paths, a.Path)
			}
			atoms += len(paths)
			if !slices.Equal(paths, want[i].paths) || (c.Kind == "join" || c.Kind == "group") && d.Key != want[i].key {
				t.Fatalf("datum %d is %q %v, want %q %v", i, d.Key, paths, want[i].key, want[i].paths)
			}
		}
		if stats.Atoms != int64(atoms) {
			t.Fatalf("%+v, want %d atoms", stats, atoms)
		}
		w := writeManifest(t, toViews(shards))
		decoded, err := w.read(0, len(shards))
		if err != nil || fmt.Sprint(decoded) != fmt.Sprint(shards) {
			t.Fatalf("after a round trip: got %v, %v\nwant %v", decoded, err, shards)
		}
	})
}

// toViews converts shards for writing.
func toViews(shards []sheaf.Shard) []View {
	var all []View
	for _, s := range shards {
		v := View{Index: s.Index}
		for _, d := range s.Data {
			for _, a := range d.Atoms {
				v.Atoms = append(v.Atoms, Atom{Path: a.Path, Input: a.Input, Dir: a.Dir, Size: a.Size, Tag: a.Identity})
			}
			v.Ends, v.Keys = append(v.Ends, int32(len(v.Atoms))), append(v.Keys, d.Key)
		}
		v.hoistCommonKey()
		v.Bytes = distinctBytes(v.Atoms)
		all = append(all, v)
	}
	return all
}

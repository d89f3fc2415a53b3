package shard

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// parameters reads "lr=0.1,0.01 seed=1..3".
func parameters(formatted string) (list []sheaf.Parameter) {
	for _, p := range strings.Fields(formatted) {
		name, values, _ := strings.Cut(p, "=")
		list = append(list, sheaf.Parameter{Name: name, Values: strings.Split(values, ",")})
	}
	return list
}

func TestSweep(t *testing.T) {
	for given, want := range map[string]string{
		"lr=0.1,0.01 seed=1..3": "0.1 1|0.1 2|0.1 3|0.01 1|0.01 2|0.01 3",
		"n=3..1,7":              "3|2|1|7",
		"n=-1..1":               "-1|0|1",
		"n=08..11":              "08|09|10|11",
		"n=1..1":                "1",
		"v=1.10,007,1e5":        "1.10|007|1e5",
		"p=../data,a..b,..":     "../data|a..b|..",
	} {
		s, err := NewSweep(parameters(given))
		if err != nil {
			t.Errorf("%s: %v", given, err)
			continue
		}
		var got []string
		_ = s.Each(func(v []string) error { got = append(got, strings.Join(v, " ")); return nil })
		if strings.Join(got, "|") != want || s.total != len(got) {
			t.Errorf("%s gives %d: %v, want %s", given, s.total, got, want)
		}
	}
}

func TestInvalidSweeps(t *testing.T) {
	for given, want := range map[string]string{
		"n=0.1..0.5":                "not a range of whole numbers",
		"n=1..":                     "not a range of whole numbers",
		"n=..5":                     "not a range of whole numbers",
		"n=1..10..2":                "not a range of whole numbers",
		"n=1..99999999999999999999": "not a range of whole numbers",
		"n=1..2 n=3":                `two parameters "n"`,
		"a-b=1 a.b=2":               "share the variable SHEAF_ROW_A_B",
		"=1":                        "has no name",
		"a=1..10000001":             "too many combinations: more than 10000000",
		"a=1..5000 b=1..5000":       "too many combinations: 5000 × 5000",
		"a=-9223372036854775808..9223372036854775807 b=1": "too many combinations",
	} {
		if _, err := NewSweep(parameters(given)); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", given, err, want)
		}
	}
	if _, err := NewSweep([]sheaf.Parameter{{Name: "a"}}); err == nil || !strings.Contains(err.Error(), "no values") {
		t.Errorf("no values: got %v, want an error with %q", err, "no values")
	}
}

// TestItemsExclude: settings that contradict the items are rejected.
func TestItemsExclude(t *testing.T) {
	inputs := []sheaf.Input{{Name: "in", Source: "file:///x", Mount: "/in"}}
	sweep := parameters("a=1,2")
	for field, s := range map[string]sheaf.Split{
		"split.group_by":   {Sweep: sweep, GroupBy: "b"},
		"split.partitions": {Glob: "/*", Each: true, Partitions: 1},
		"split.stable":     {Glob: "/*", Each: true, BatchSize: 1, Stable: true},
		"split.glob":       {Glob: "/*", Sweep: sweep},
		"split.rows":       {Rows: &sheaf.Rows{Columns: []string{"a"}}, Sweep: sweep},
		"split.each":       {Rows: &sheaf.Rows{Columns: []string{"a"}}, Each: true},
	} {
		if found := Check(&sheaf.Job{Inputs: inputs, Split: &s}); len(found) == 0 || found[0].Field != field {
			t.Errorf("got %[2]v, want an error at %[1]s", field, found)
		}
	}
	for _, s := range []sheaf.Split{
		{Glob: "/*", Each: true}, {Glob: "/*", Each: true, GroupBy: "(.)"}, {Sweep: sweep, BatchSize: 1},
		{Rows: &sheaf.Rows{File: "runs.csv"}},
	} {
		if found := Check(&sheaf.Job{Inputs: inputs, Split: &s}); len(found) > 0 {
			t.Errorf("%+v: got %v, want no error", s, found[0])
		}
	}
}

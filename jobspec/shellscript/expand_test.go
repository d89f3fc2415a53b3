package shellscript

import (
	"slices"
	"testing"
)

func testEnv(name string) string { return map[string]string{"PWD": "/w", "HOME": "/h"}[name] }

var spellings = map[string]string{
	"cat r{1..2}.dat": "r2.dat", "cat r.{a,b}": "r.b", `cat "$PWD"/r`: "/w/r", "cat $(pwd)/r": "/w/r", "cat `pwd -P`/r": "/w/r",
	"cat ${C:-r}": "r", "cat ~/r.{a,b}": "/h/r.a", `d=a; cat "$d"/r`: "a/r", "f=r.a; cat ${f%.a}.b": "r.b", "x --c=$(pwd)/r": "/w/r",
	"echo $(cat r{1,2})": "r1", "diff <(sort <r{1..1}) x": "r1", "sh -c 'cat r{1,2}'": "r2", "for f in r{1,2}; do :; done": "r1",
	`cat a\ b'c'`: "a bc",
}

func TestFields(t *testing.T) {
	for script, want := range spellings {
		if got := Fields(script, testEnv); !slices.Contains(got, Field{Text: want}) {
			t.Errorf("%s: got %v, want %q among them", script, got, want)
		}
	}
}

func FuzzFields(f *testing.F) {
	for script := range spellings {
		f.Add(script)
	}
	f.Add(`x='sh -c "$x"'; sh -c "$x"; echo {1..99999}{1..99999} ${x@P} ${y:=1} ${z:?} "$@" $((1/0))`)
	f.Fuzz(func(t *testing.T, script string) {
		if got := len(Fields(script, testEnv)); got > maxFields+1 {
			t.Errorf("got %d fields, want at most %d", got, maxFields+1)
		}
	})
}

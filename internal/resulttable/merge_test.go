package resulttable

import (
	"strings"
	"testing"
)

const plainHeader, keyHeader = "item,q,status,exit_code,last_line ", "item,q,status,exit_code,k,last_line "

// csvOf returns a table whose rows are separated by spaces. "ok" stands for a success.
func csvOf(rows string) []byte {
	return []byte(strings.NewReplacer(" ", "\n", "ok", "succeeded,0").Replace(rows) + "\n")
}

func TestMergeAndCovers(t *testing.T) {
	const current = plainHeader + "a,1,ok,new"
	for earlier, want := range map[string]struct {
		table  string
		others int
		covers bool
	}{
		"\ufeff" + plainHeader + "a,1,ok,old": {current, 0, true},
		plainHeader + "a,1,ok, gone,1,ok,":    {current, 0, false},
		keyHeader + "a,2,ok,7, a,1,ok,8,":     {keyHeader + "a,2,ok,7, a,1,ok,,new", 1, false},
		"q,status,exit_code,last_line 2,ok,":  {current, 0, false},
		`"no table`:                           {current, 0, false},
	} {
		got, others := Merge(csvOf(earlier), csvOf(current), 2, 1, false)
		covers := Covers(csvOf(current), csvOf(earlier), 2)
		if string(got) != string(csvOf(want.table)) || others != want.others || covers != want.covers {
			t.Errorf("%q: got %q, %d, %t, want %+v", earlier, got, others, covers, want)
		}
	}
}

func TestExtend(t *testing.T) {
	const rows = "b,1,ok, c,1,failed,1,"
	tables := [][]byte{csvOf(plainHeader + "b,1,ok, c,1,ok,"), csvOf(plainHeader + "c,1,failed,1,")}
	for earlier, want := range map[string]struct {
		table  string
		isKept bool
	}{
		plainHeader + "a,1,ok, b,1,ok,old d,1,failed,1, e,1,pending,,": {plainHeader + "a,1,ok, " + rows, true},

		"k,item,status,exit_code,last_line 7,a,ok,": {keyHeader + "a,,ok,7, b,1,ok,, c,1,failed,1,,", true},
		"status,status 1,2":                         {plainHeader + rows, false},
		"item,status a,pending":                     {plainHeader + rows, false},
	} {
		if got, isKept := Extend(csvOf(earlier), tables, 2); string(got) != string(csvOf(want.table)) || isKept != want.isKept {
			t.Errorf("%q: got %q, %t, want %+v", earlier, got, isKept, want)
		}
	}
}

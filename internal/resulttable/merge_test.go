package resulttable

import (
	"fmt"
	"strings"
	"testing"
)

func TestMergeKeepsOnlyOtherRowsThatSucceeded(t *testing.T) {
	const header = "C,status,exit_code,last_line\n"
	for earlier, want := range map[string]string{
		"x,failed,1,\n": "[] 0",
		"1,succeeded,0,a\nx,failed,1,\ny,cancelled,,\n": "[[C status exit_code last_line] [1 succeeded 0 a] [3 failed 2 c]] 1",
	} {
		rows, others := Merge(strings.NewReader(header+earlier), strings.NewReader(header+"3,failed,2,c\n"), 1)
		if got := fmt.Sprint(rows, others); got != want {
			t.Errorf("%q: got %s, want %s", earlier, got, want)
		}
	}
}

package output

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestListMatchesTable: a streamed list looks the same as one that is printed in one piece.
func TestListMatchesTable(t *testing.T) {
	for _, n := range []int{0, 1, 7, listBatch, 2*listBatch + 1} {
		for name, format := range map[string]UI{"table": {}, "json": {JSON: true}, "quiet": {Quiet: true},
			"template": {Template: "{{len .}}"}} {
			var got, want strings.Builder
			streamed, whole := format, format
			streamed.Stdout, whole.Stdout = &got, &want
			list := streamed.NewList("NUMBER", "ö", "TEXT")
			items, ids, rows := []sheaf.Policy{}, []string{}, [][]string{{"NUMBER", "ö", "TEXT"}}
			for i := range n {
				p := sheaf.Policy{Name: fmt.Sprint("<policy\x1b>", i)}
				row := []string{fmt.Sprint(1_000_000 - i), "ä", p.Name}
				items, ids, rows = append(items, p), append(ids, p.Name), append(rows, row)
				if err := list.Add(p, p.Name, slices.Clone(row)...); err != nil {
					t.Fatal(err)
				}
			}
			if err := errors.Join(list.End(""), whole.ResultTable(items, rows, ids...)); err != nil {
				t.Fatal(err)
			}
			if got.String() != want.String() {
				t.Errorf("%d items as %s: got %.300q, want %.300q", n, name, got.String(), want.String())
			}
		}
	}
}

func TestEmptyListPrintsHint(t *testing.T) {
	var got strings.Builder
	ui := &UI{Stdout: &got, Stderr: &got}
	if err := ui.NewList("A").End("nothing yet"); err != nil || got.String() != "nothing yet\n" {
		t.Errorf("got %q, %v, want only the hint", got.String(), err)
	}
}

func TestAlign(t *testing.T) {
	got := new(Columns).Align([][]string{{"NAME", "X"}, {"\x1b[31ma\x1b[0m", "b", "extra"}, {"日本", ""}})
	if want := []string{"NAME  X", "\x1b[31ma\x1b[0m     b  extra", "日本  "}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

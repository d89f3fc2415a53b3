package main

import (
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

func TestMutantsOfChangedLines(t *testing.T) {
	const source = "package p\nfunc f(a, b bool, n int) {\n\tn--\n\tif a && b {\n\t\tn++\n\t}\n\tm := n\n\tprintln(m)\n}\n"
	files := changedFiles("--- p.go\n+++ p.go\n@@ -3,0 +4,4 @@ func f\n@@ -9,2 +12,0 @@\n")
	mutants, err := mutate(files[0], []byte(source))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range mutants {
		got = append(got, m.String())
		if _, err := parser.ParseFile(token.NewFileSet(), m.file, m.apply(), 0); err != nil || string(m.apply()) == source {
			t.Errorf("%s: got %v and\n%s\nwant other valid code", m, err, m.apply())
		}
	}
	want := []string{"p.go:4: always true: a && b", "p.go:4: always false: a && b", "p.go:4: always true: a", "p.go:4: always true: b",
		"p.go:5: left out: n++"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

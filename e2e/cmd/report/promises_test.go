package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnproven(t *testing.T) {
	s := newSummary()
	if err := s.read(strings.NewReader(`
{"Action":"pass","Package":"a","Test":"TestOne"}
{"Action":"pass","Package":"a","Test":"TestOne/short_form"}
{"Action":"skip","Package":"a","Test":"TestTwo"}
`)); err != nil {
		t.Fatal(err)
	}
	document := strings.ReplaceAll(`Prose cites 'TestThree'.

| Name | Test |
|---|---|
| one of two | 'TestTwo', 'TestOne' |
| a subtest | '…/short form' |
| only in the long form | 'TestOne/long form' |
| skipped | 'TestTwo' |
| none | by hand |
`, "'", "`")
	const want = `[line 7: none of the tests ["TestOne/long_form"] has passed line 8: none of the tests ["TestTwo"] has passed ` +
		`line 9: none of the tests [] has passed]`
	if got := fmt.Sprint(s.unproven(document)); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

package main

import (
	"strings"
	"testing"
)

func TestSummary(t *testing.T) {
	const events = `
{"Action":"output","Package":"a","Test":"TestOne","Output":"    one_test.go:9: an earlier message\n"}
{"Action":"output","Package":"a","Test":"TestOne","Output":"    one_test.go:12: needs root\n"}
{"Action":"output","Package":"a","Test":"TestOne","Output":"--- SKIP: TestOne (0.00s)\n"}
{"Action":"skip","Package":"a","Test":"TestOne"}
{"Action":"pass","Package":"a","Test":"TestTwo","Elapsed":50}
{"Action":"fail","Package":"a","Elapsed":60}
{"Action":"output","Package":"b","Test":"TestOne","Output":"    b_test.go:3: needs git\n"}
{"Action":"skip","Package":"b","Test":"TestOne"}
{"Action":"output","Package":"b","Test":"TestTwo/sub","Output":"    b_test.go:7: needs root\n"}
{"Action":"skip","Package":"b","Test":"TestTwo/sub"}
{"Action":"pass","Package":"b","Elapsed":1}
{"Action":"skip","Package":"without/tests"}
{"Action":"pass","Package":"a","Elapsed":5}
`
	s, got := newSummary(), new(strings.Builder)
	if err := s.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	s.printDurations(got)
	s.printSkipped(got)
	const want = `
Suites that took 10s or more, alongside others:
    1m5s  a

Skipped tests: 3
       2  needs root
       1  needs git
`
	if got.String() != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

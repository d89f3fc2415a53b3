package feed

import (
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
)

func TestReadRequests(t *testing.T) {
	const first = `{"id":1}` + "\n"
	for _, c := range []struct {
		name, stdin string
		want        []message
		isInvalid   bool
	}{
		{"no field carries over", `{"id":2,"items":"YQD/AA==","n":3,"j":4,"calls":[[0],[1,2]]}` + "\n" + first,
			[]message{{ID: 2, Items: []byte("a\x00\xff\x00"), Batch: 3, Jobs: 4, Calls: [][]int32{{0}, {1, 2}}}, {ID: 1}}, false},
		{"changes for all calls", `{"resume":{"states":"AAQ=","changed":{"-1":"YQA="}}}`,
			[]message{{Resume: &resumeRequest{States: []byte{0, 4}, Changed: map[int][]byte{allCalls: []byte("a\x00")}}}}, false},
		{"stop", first + `{"stop":true}` + "\n" + first, []message{{ID: 1}}, false},
		{"unknown field", first + `{"id":2,"glob":["*"]}` + "\n" + first, []message{{ID: 1}}, true},
		{"incomplete line", first + `{"id":2`, []message{{ID: 1}}, true},
	} {
		requests := make(chan message, 3)
		err := readRequests(t.Context(), strings.NewReader(c.stdin), requests)
		close(requests)
		var got []message
		for m := range requests {
			got = append(got, m)
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
		if errors.Is(err, io.EOF) == c.isInvalid || c.isInvalid && exit.Code(err) != exit.Usage {
			t.Errorf("%s: got %v, want a usage error instead of EOF: %t", c.name, err, c.isInvalid)
		}
	}
}

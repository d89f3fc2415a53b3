package api

import (
	"encoding/json"
	"io"
	"reflect"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestPackedRowsAreSentAsValues: agents of every version know only "values". A body can be sent again.
func TestPackedRowsAreSentAsValues(t *testing.T) {
	table := &sheaf.Rows{Columns: []string{"a"}, Count: 3, Packed: [][]byte{[]byte(`["1"],["2"]`), []byte(`["\""]`)}}
	job := sheaf.Job{Split: &sheaf.Split{Rows: table, Separator: ";"}}
	want := &sheaf.Rows{Columns: []string{"a"}, Values: [][]string{{"1"}, {"2"}, {`"`}}}
	for _, body := range []any{SubmitRequest{Job: job}, PreviewRequest{Job: job}} {
		p, err := newPayload(body)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			text, _ := io.ReadAll(p.open(false))
			var got SubmitRequest
			if err := json.Unmarshal(text, &got); err != nil || !reflect.DeepEqual(got.Job.Split, &sheaf.Split{Rows: want}) {
				t.Errorf("got %s, %v, want the rows %+v", text, err, want)
			}
		}
	}
}

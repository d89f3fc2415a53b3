package sheaf_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestNamedValues(t *testing.T) {
	s := &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"z", "a", "temp (C)"}}}
	v := s.NameValues(sheaf.RowKey([]string{"0.10", "x \"y\"", ""}))
	if got, want := v.String(), `z=0.10 a="x \"y\"" temp (C)=""`; got != want {
		t.Errorf("for people: got %s, want %s", got, want)
	}
	b, err := json.Marshal(struct{ Row sheaf.NamedValues }{v})
	if want := `{"Row":{"z":"0.10","a":"x \"y\"","temp (C)":""}}`; err != nil || string(b) != want {
		t.Errorf("JSON: got %s, %v, want %s", b, err, want)
	}
	var back struct{ Row sheaf.NamedValues }
	if err := json.Unmarshal(b, &back); err != nil || !reflect.DeepEqual(back.Row, v) {
		t.Errorf("got %q, %v, want %q", back.Row, err, v)
	}
	for _, bad := range []string{`[]`, `{"a":1}`, `"a"`} {
		if err := json.Unmarshal([]byte(bad), new(sheaf.NamedValues)); err == nil {
			t.Errorf("%s: got no error, want one", bad)
		}
	}
	if v := (&sheaf.Split{Glob: "/*"}).NameValues("key"); v != nil {
		t.Errorf("key of a group: got %v, want nil", v)
	}
}

package httpapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// extractTable takes the table out of a body, and returns the rest with the values.
func extractTable(t *testing.T, in io.Reader, limit int) (rest string, values [][]string, err error) {
	t.Helper()
	c := &rowExtractor{in: bufio.NewReader(in), max: limit, acquire: func() error { return nil }}
	err = c.value([]string{"job", "split", "rows", "values"})
	remainder, readErr := io.ReadAll(c.in)
	if readErr != nil {
		t.Fatal(readErr)
	}
	if c.table != nil && err == nil {
		table, err := c.table.Close()
		if err != nil {
			t.Fatal(err)
		}
		check := rows.NewChecker()
		for _, k := range table.Chunks {
			if err := check.Chunk(k.Data, k.First, k.Count, func(row rows.Row) error {
				values = append(values, row.Values)
				return nil
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
	return string(c.rest) + string(remainder), values, err
}

func TestRowExtractor(t *testing.T) {
	for body, want := range map[string]struct {
		rest   string
		values [][]string
	}{
		`{"job": {"name":"x","split": {"rows": {"values": [ ["1","a\"b"], ["\u00e9","é\n"] ] , "columns":["a","b"]}}}, "id":"r"}`: {
			`{"job": {"name":"x","split": {"rows": {"values": null , "columns":["a","b"]}}}, "id":"r"}`,
			[][]string{{"1", `a"b`}, {"é", "é\n"}}},
		`{"job":{"split":{"rows":{"values":[]}}}}`: {`{"job":{"split":{"rows":{"values":null}}}}`, nil},
		`{"values":[["1"]],"job":{"values":[["2"]],` +
			`"x":[{"split":[]},"]"]}}`: {`{"values":[["1"]],"job":{"values":[["2"]],"x":[{"split":[]},"]"]}}`,
			nil},
		`{"job":{"split":{"rows":{"values":[["1"]],"values":[["2"]]}}}}`: {`{"job":{"split":{"rows":{"values":null,"values":[["2"]]}}}}`,
			[][]string{{"1"}}},
		`{"job":{"split":{"rows":{"values":"text",` +
			`"count":12,"file":null}}}}`: {`{"job":{"split":{"rows":{"values":"text","count":12,"file":null}}}}`,
			nil},
		`{"job":`: {`{"job":`, nil},
		`]`:       {`]`, nil},
		``:        {``, nil},
		` 12 {"job":{"split":{"rows":{"values":[["1"]]}}}}`: {` 12 {"job":{"split":{"rows":{"values":[["1"]]}}}}`, nil},
	} {
		for name, in := range map[string]io.Reader{"at once": strings.NewReader(body),
			"byte by byte": iotest.OneByteReader(strings.NewReader(body))} {
			rest, values, _ := extractTable(t, in, 1<<20)
			if rest != want.rest || !reflect.DeepEqual(values, want.values) {
				t.Errorf("%s, %s: got rest %s, values %q, want %s, %q", body, name, rest, values, want.rest, want.values)
			}
		}
	}
}

func TestRowExtractorRejects(t *testing.T) {
	for values, want := range map[string]string{
		`[["1"],["2"`:            "row 2 has no comma between its values",
		`[["1"],["2`:             "row 2 is cut off",
		`[["1"],[2]]`:            "row 2 has a value that is not a string: value 1",
		`[["1","2"],["1",null]]`: "row 2 has a value that is not a string: value 2",
		`[["1"],{"a":"1"}]`:      "row 2 is not a list of strings",
		`[["1"],["1","2"]]`:      "row 2 has 2 values, and the table has 1 columns",
		`[["1"],[]]`:             "row 2 has 0 values",
		`[["1"]["2"]]`:           "row 1 is followed by neither a comma",
		`[["1" "2"]]`:            "row 1 has no comma",
		`[["\x"]]`:               "row 1 has an invalid string",
		"[[\"\xff\"]]":           "row 1 is not valid UTF-8",
		`[["caf\udce9"]]`:        `row 1 has the lone surrogate \udce9`,
		`[[` + strings.Repeat(`"",`, 2*sheaf.MaxRowKey): "row 1 is too long", // before its end is read
		`[["1"],["` + longValue + `"]]`:                 "row 2 is",
	} {
		_, _, err := extractTable(t, strings.NewReader(`{"job":{"split":{"rows":{"values":`+values+`}}}}`), 1<<20)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: got %v, want %q", values, err, want)
		}
	}
}

var longValue = strings.Repeat("x", 7*sheaf.MaxRowKey)

// TestRowExtractorIsBounded: without a table, no more than max bytes are held.
func TestRowExtractorIsBounded(t *testing.T) {
	c := &rowExtractor{in: bufio.NewReader(strings.NewReader(`{"job":"` + longValue + `"}`)), max: 1000}
	if err := c.value([]string{"job"}); err == nil || len(c.rest) != 1000 {
		t.Errorf("got %d bytes buffered, %v, want 1000 and an error", len(c.rest), err)
	}
}

// FuzzRowExtractor: together, the table and the rest are the body.
func FuzzRowExtractor(f *testing.F) {
	f.Add([]byte(`{"job":{"split":{"rows":{"values":[["1","a\"b"],["\u00e9","é"]],"columns":["a"]}}}}`))
	f.Add([]byte(`{"job":{"a":[{"b":"]}"}],"split":{"rows":{"values":[]}}},"id":-1.5e3}`))
	f.Add([]byte(`{1}`))
	f.Add([]byte(`{"job":{a : 1}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		rest, values, err := extractTable(t, bytes.NewReader(body), 1<<20)
		var want any
		if !json.Valid(body) || json.Unmarshal(body, &want) != nil || bytes.Count(body, []byte(`"values"`)) > 1 {
			return
		}
		if err != nil || values == nil {
			return
		}
		var remainder any
		if err := json.Unmarshal([]byte(rest), &remainder); err != nil {
			t.Fatalf("%q: got rest %q (%v), want valid JSON", body, rest, err)
		}
		node := remainder
		for _, key := range []string{"job", "split", "rows"} {
			node = node.(map[string]any)[key]
		}
		b, err := json.Marshal(values)
		if err != nil {
			t.Fatal(err)
		}
		var back any
		if err := json.Unmarshal(b, &back); err != nil {
			t.Fatal(err)
		}
		node.(map[string]any)["values"] = back
		if !reflect.DeepEqual(remainder, want) {
			t.Errorf("%q: got %v, want the same document", body, remainder)
		}
	})
}

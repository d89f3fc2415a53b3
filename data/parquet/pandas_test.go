package parquet

import (
	"bytes"
	"encoding/base64"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

var (
	rangeJSON   = regexp.MustCompile(`"name": ?([^,]+), ?"start": ?(-?\d+), ?"stop": ?(-?\d+), ?"step": ?(-?\d+)`)
	schemaValue = regexp.MustCompile(`/////[A-Za-z0-9+/]{100,}=*`)
)

// lastRange returns the name, start, stop and step of the last RangeIndex in data.
func lastRange(data []byte) string {
	matches := rangeJSON.FindAllStringSubmatch(string(data), -1)
	if len(matches) == 0 {
		return ""
	}
	return strings.Join(matches[len(matches)-1][1:], " ")
}

// ranges returns the RangeIndex of each row group as a piece: in the footer, and in the Arrow schema in it.
func ranges(t *testing.T, data []byte) (plain, arrow []string) {
	t.Helper()
	err := Cut(t.Context(), memoryFile(data), 1, false, func(p *sheaf.Piece) error {
		var piece bytes.Buffer
		if err := Write(t.Context(), &piece, memoryFile(data), p); err != nil {
			return err
		}
		schema, err := base64.StdEncoding.DecodeString(string(schemaValue.Find(piece.Bytes())))
		plain = append(plain, lastRange(piece.Bytes()))
		arrow = append(arrow, lastRange(schema))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return plain, arrow
}

func TestPiecesHaveTheirOwnRangeIndex(t *testing.T) {
	want := []string{`"id" 5 -1 -3`, `"id" -1 -7 -3`, `"id" -7 -10 -3`}
	plain, arrow := ranges(t, readSample(t, "pandas"))
	if !slices.Equal(plain, want) || !slices.Equal(arrow, want) {
		t.Errorf("got %q, and %q in the Arrow schema, want %q", plain, arrow, want)
	}
}

func TestOtherRanges(t *testing.T) {
	const original = `{"kind": "range", "name": "id", "start": 5, "stop": -10, "step": -3}`
	for index, want := range map[string][]string{
		`"start":96,"stop":105,"step":2`: {`"id" 96 100 2`, `"id" 100 104 2`, `"id" 104 105 2`},
		// These do not have the file's five rows, so pandas numbers its rows from 0.
		`"start":7,"stop":9,"step":1`: {"null 0 2 1", "null 2 4 1", "null 4 5 1"},
		`"start":7,"stop":2,"step":1`: {"null 0 2 1", "null 2 4 1", "null 4 5 1"},
		`"start":7,"stop":9,"step":0`: {"null 0 2 1", "null 2 4 1", "null 4 5 1"},
	} {
		other := `{"kind":"range","name":"id",` + index + "}"
		other += strings.Repeat(" ", len(original)-len(other))
		data := bytes.Replace(readSample(t, "pandas"), []byte(original), []byte(other), 1)
		if got, _ := ranges(t, data); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", index, got, want)
		}
	}
}

package dialect_test

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// namesSetting matches a message that names a setting for the dialect.
var namesSetting = regexp.MustCompile(`\(-(separator|quotes)\b`)

// TestTablesReadBack writes random tables in every dialect, and reads them as rows, as records and as a merged output. The
// result is the table, or a message names the ambiguity. With the settings, it is always the table.
func TestTablesReadBack(t *testing.T) {
	const tables = 1000
	named := 0
	for seed := range uint64(tables) {
		r := seeded.Rand(seed, 27)
		s := randomStyle(r)
		table := randomTable(r, s)
		fail := func(mode, problem string) {
			t.Helper()
			plain := s
			plain.encoding = "UTF-8"
			t.Fatalf("seed %d, %s, %+v:\n%q\n%s", seed, mode, s, plain.text(table), problem)
		}
		for mode, read := range map[string]func(*testing.T, style, [][]string, dialect.Settings) (string, string){
			"rows": asRows, "records": asRecords,
		} {
			problem, message := read(t, s, table, dialect.Settings{})
			standard := s.quotes == sheaf.QuotesDouble && s.separator == "," && !slices.Contains(table[0], "a;b")
			if problem != "" && (standard || !namesSetting.MatchString(message)) {
				fail(mode, problem+"\n"+message)
			}
			if problem != "" {
				named++
			}
			if problem, message := read(t, s, table, dialect.Settings{Separator: s.separator, Quotes: s.quotes}); problem != "" {
				fail(mode+" with settings", problem+"\n"+message)
			}
		}
		if problem := asOutput(t, s, table); problem != "" {
			fail("concat", problem)
		}
	}
	if named > tables/10 {
		t.Errorf("got %d ambiguous readings of %d tables, want at most a tenth", named, tables)
	}
}

// withHint returns an error with its hint.
func withHint(err error) string {
	var e *sheaf.Error
	if errors.As(err, &e) {
		return err.Error() + "\n" + e.Hint
	}
	return err.Error()
}

// asRows returns how the rows differ from the table, and what was reported.
func asRows(t *testing.T, s style, table [][]string, settings dialect.Settings) (problem, message string) {
	o := rows.Options{Settings: settings}
	read, err := rows.Read(t.Context(), s.name(), bytes.NewReader(s.compress(s.text(table))), o)
	if err != nil {
		return "got an error, want the table", withHint(err)
	}
	got, warnings := read.Rows, read.Warnings
	table = slices.DeleteFunc(slices.Clone(table), func(row []string) bool { return strings.TrimSpace(strings.Join(row, "")) == "" })
	if all := slices.AppendSeq([][]string{got.Columns}, got.All()); !reflect.DeepEqual(all, table) {
		problem = fmt.Sprintf("got  %q\nwant %q", all, table)
	}
	return problem, strings.Join(warnings, "\n")
}

// asRecords returns a piece that is not the header with whole records, and what was reported.
func asRecords(t *testing.T, s style, table [][]string, settings dialect.Settings) (problem, message string) {
	text, complete := s.text(table), s
	complete.noFinalNewline = false
	ends := []int64{int64(len(text))}
	for i := range table {
		ends = append(ends, int64(len(complete.text(table[:i+1]))))
	}
	data := s.compress(text)
	file := records.File{Name: s.name(), Size: int64(len(data)), Open: func() io.ReadCloser { return io.NopCloser(bytes.NewReader(data)) }}
	rule := records.Rule{Kind: sheaf.RecordsCSV, Header: 1, MaxBytes: ends[1] + 1, Settings: settings}
	pieces, warnings, err := records.Cut(t.Context(), file, rule)
	if !strings.HasPrefix(s.encoding, "UTF-8") {
		if err == nil || !strings.Contains(withHint(err), "iconv -f "+s.encoding[:6]) {
			return fmt.Sprintf("got %v, want the encoding with a remedy", err), ""
		}
		return "", ""
	}
	if err != nil {
		return "got an error, want pieces", withHint(err)
	}
	offset := ends[1]
	for _, p := range pieces.Buffered {
		if offset += p.Length; p.Header != ends[1] || p.Offset+p.Length != offset || !slices.Contains(ends, offset) {
			return fmt.Sprintf("got the piece %q after the header %q, want whole records", text[p.Offset:][:p.Length], text[:p.Header]),
				strings.Join(warnings, "\n")
		}
	}
	if offset != int64(len(text)) {
		return fmt.Sprintf("got pieces up to byte %d, want %d", offset, len(text)), ""
	}
	return "", ""
}

// asOutput writes the table in two partitions, and returns how their merged output differs from it.
func asOutput(t *testing.T, s style, table [][]string) string {
	half := len(table) / 2
	texts := [][]byte{s.compress(s.text(table[:half])), s.compress(s.text(slices.Concat(table[:1], table[half:])))}
	var manifest bytes.Buffer
	outputs := []sheaf.Output{{Name: "o", Merge: sheaf.MergeConcat, Header: 1}}
	_, err := merge.Merge(t.Context(), outputs, func(yield func(merge.Partition, error) bool) {
		for i, text := range texts {
			f := sheaf.File{Output: "o", Path: s.name(), Size: int64(len(text)), Header: output.Header(text, int64(len(text)), 1, s.name())}
			f.NoNewline = output.LacksNewline(f.Header, text)
			if !yield(merge.Partition{Index: i, Attempt: 1, Node: "n", Files: []sheaf.File{f}}, nil) {
				return
			}
		}
	}, &manifest, merge.Options{})
	rejection := ""
	switch {
	case s.compression != "":
		rejection = "is compressed by"
	case s.noFinalNewline && (s.lineEnd == "\r" || !strings.HasPrefix(s.encoding, "UTF-8")):
		rejection = "does not end"
	}
	if rejection != "" && (err == nil || !strings.Contains(err.Error(), rejection)) || rejection == "" && err != nil {
		return fmt.Sprintf("got the error %v, want %q", err, rejection)
	}
	if err != nil {
		return ""
	}
	var f sheaf.File
	if err := json.Unmarshal(manifest.Bytes(), &f); err != nil {
		t.Fatal(err)
	}
	var got []byte
	for _, p := range f.Parts {
		if got = append(got, texts[p.Partition][p.Offset:]...); p.Newline {
			got = append(got, s.lineEnd...) // the merge adds "\n", which ends a line of CRLF too
		}
	}
	if want := s.text(table); !bytes.Equal(got, want) {
		return fmt.Sprintf("got  %q\nwant %q", got, want)
	}
	return ""
}

// TestListsReadBack is [TestTablesReadBack] for values that end with NUL bytes.
func TestListsReadBack(t *testing.T) {
	for seed := range uint64(200) {
		r := seeded.Rand(seed, 28)
		var want [][]string
		var text []byte
		for range 1 + r.IntN(9) {
			v := pick(r, hardValues...)
			want, text = append(want, []string{v}), append(append(text, v...), 0)
		}
		got, err := rows.Read(t.Context(), "-", bytes.NewReader(randomStyle(r).compress(text)), rows.Options{Null: true})
		if err != nil || !reflect.DeepEqual(slices.Collect(got.Rows.All()), want) {
			t.Fatalf("seed %d: got %+v, %v, want %q", seed, got, err, want)
		}
	}
}

// TestLateQuotesCount: the beginning of a table does not show how it quotes.
func TestLateQuotesCount(t *testing.T) {
	for _, s := range []style{{separator: ",", quotes: sheaf.QuotesBackslash}, {separator: "\t", quotes: sheaf.QuotesNone}} {
		s.lineEnd = "\n"
		table := slices.Repeat([][]string{{"id", strings.Repeat("x", 999)}}, 1500)
		table = append(table, []string{"1", `"a`}, []string{"2", `b"`}, []string{"3", "c"})
		got, err := rows.Read(t.Context(), s.name(), bytes.NewReader(s.text(table)), rows.Options{})
		if err != nil || !reflect.DeepEqual(slices.Collect(got.Rows.All()), table[1:]) {
			t.Errorf("%+v: got other rows or %v, want the table", s, err)
		}
	}
}

// FuzzScanner compares the scanner with package csv, on the texts that this accepts, and detects the dialect of any text.
func FuzzScanner(f *testing.F) {
	for seed := range uint64(20) {
		r := seeded.Rand(seed, 29)
		s := randomStyle(r)
		f.Add(s.text(randomTable(r, s)), uint8(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte, step uint8) {
		if _, err := dialect.Detect("t.csv", bytes.NewReader(text), dialect.Settings{}); err != nil {
			t.Fatal(err)
		}
		if title := dialect.FindTitle(text, dialect.Settings{}); title.Records > len(text) {
			t.Fatalf("got the title %+v, want one within the text", title)
		}
		in := csv.NewReader(bytes.NewReader(text))
		in.FieldsPerRecord = -1
		want, err := in.ReadAll()
		if err != nil || bytes.IndexByte(text, '\r') >= 0 { // package csv changes line ends within values
			return
		}
		s := dialect.NewScanner(dialect.Dialect{Separator: ',', Quotes: sheaf.QuotesDouble, LineEnd: '\n'})
		s.Keep = len(text) + 1
		var got [][]string
		take := func() {
			var row []string
			values, _ := s.Values(nil)
			for _, v := range values {
				row = append(row, string(v))
			}
			if row != nil {
				got = append(got, row)
			}
		}
		for rest := text; len(rest) > 0; {
			n, ended := s.Scan(rest[:min(len(rest), int(step)+1)])
			if rest = rest[n:]; ended {
				take()
			}
		}
		if s.Close() {
			take()
		}
		if !reflect.DeepEqual(got, want) || s.Malformed.Count > 0 {
			t.Fatalf("%q: got %q with %d malformed values, want %q", text, got, s.Malformed.Count, want)
		}
	})
}

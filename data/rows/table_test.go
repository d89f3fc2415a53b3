package rows

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/sheaf-run/agent/sheaf"
)

func inUTF16(t *testing.T, s string) string {
	t.Helper()
	out, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(s)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestRead reads tables as people and programs save them.
func TestRead(t *testing.T) {
	ab := []string{"a", "b"}
	for name, tc := range map[string]struct {
		file, text string
		o          Options
		columns    []string
		values     [][]string
	}{
		"values stay text": {"runs.csv", "a,b\n007,1e5\n1.10, x \n", Options{}, ab, [][]string{{"007", "1e5"}, {"1.10", " x "}}},
		"Excel": {"Runs.CSV", "\ufeffa,b\r\n1,\"x\ny\"\r\n2,\"say \"\"hi\"\"\"\r\n,\r\n,\r\n", Options{}, ab,
			[][]string{{"1", "x\ny"}, {"2", `say "hi"`}}},
		"Excel in Germany":          {"runs.csv", "a;b\r\n0,5;x\r\n", Options{}, ab, [][]string{{"0,5", "x"}}},
		"Excel with its separator":  {"runs.csv", "sep=|\r\na|b\r\n1|2\r\n", Options{}, ab, [][]string{{"1", "2"}}},
		"Excel as Unicode text":     {"runs.tsv", inUTF16(t, "a\tb\r\nä\t2\r\n"), Options{}, ab, [][]string{{"ä", "2"}}},
		"tabs in a CSV file":        {"runs.csv", "a\tb\n1,5\t2\n", Options{}, ab, [][]string{{"1,5", "2"}}},
		"a column that was emptied": {"runs.csv", "a,b,,\n1,2,,\n3,4,,\n", Options{}, ab, [][]string{{"1", "2"}, {"3", "4"}}},
		"spaces in the header":      {"runs.csv", "a, b\n1,2", Options{}, ab, [][]string{{"1", "2"}}},
		"comments":                  {"t.csv", "# by x\n\n# a; b; c\na;b\n1;2\n", Options{}, ab, [][]string{{"1", "2"}}},
		"a comment with a comma":    {"t.csv", "sep=,\n# exported May 3, 2026\n# by x,\na,b\nx,y\n", Options{}, ab, [][]string{{"x", "y"}}},
		"PowerShell":                {"t.csv", "#TYPE Selected.System\r\n\"a\"\r\n\"x\"\r\n", Options{}, []string{"a"}, [][]string{{"x"}}},
		"a table on stdin":          {"-", "sep=;\na;b\n1;2\n", Options{Names: ab[:1]}, ab, [][]string{{"1", "2"}}},
		"objects on stdin":          {"-", `{"a":1}` + "\n" + `{"b":2}`, Options{Names: ab[1:]}, ab, [][]string{{"1", ""}, {"", "2"}}},
		"names with a mark":         {"t.csv", "# by x\n#a,b\n1,2\n", Options{}, []string{"#a", "b"}, [][]string{{"1", "2"}}},
		"no header": {"runs.csv", "x,1\ny,2\n", Options{NoHeader: true}, []string{"1", "2"},
			[][]string{{"x", "1"}, {"y", "2"}}},
		"empty rows": {"runs.csv", ",\na,b\n1,2\n,\n , \n,,\n3,4\n\n\n", Options{}, ab, [][]string{{"1", "2"}, {"3", "4"}}},
		"optional names": {"t.jsonl", `{"a":1}` + "\n" + `{"b":2,"a":3}` + "\n{}\n" + `{"a":null}` + "\n" + `{"b":4}`, Options{}, ab,
			[][]string{{"1", ""}, {"3", "2"}, {"", "4"}}},
		"a string of spaces": {"t.jsonl", `{"a":" ","b":""}` + "\n" + `{"a":1,"b":2}`, Options{}, ab, [][]string{{" ", ""}, {"1", "2"}}},
		"objects": {"runs.jsonl",
			`{"a": 1.10, "b": "x\ty"}` + "\n\n" + `{"b": null, "a": 1e5}` + "\r\n" + `{"a": true, "b": [1, {"c": 2}]}`, Options{}, ab,
			[][]string{{"1.10", "x\ty"}, {"1e5", ""}, {"true", `[1,{"c":2}]`}}},
		"lines":              {"-", "1\n2 x,y\n\n\"3\"\r\n\n", Options{}, []string{"1"}, [][]string{{"1"}, {"2 x,y"}, {`"3"`}}},
		"no newline at last": {"names.txt", "x\ny", Options{}, []string{"1"}, [][]string{{"x"}, {"y"}}},
		"quotes in TSV are text": {"t.tsv", "a\tb\n1\t{\"x\":1}\n2\t\"Big\" disk\n", Options{}, ab,
			[][]string{{"1", `{"x":1}`}, {"2", `"Big" disk`}}},
		"quotes join no TSV rows": {"t.tsv", "a\tb\n1\t\"x\n2\ty\"\n", Options{}, ab, [][]string{{"1", `"x`}, {"2", `y"`}}},
		"inches":                  {"t.csv", "a,b\n5\" disk,2\n", Options{}, ab, [][]string{{`5" disk`, "2"}}},
		"CRLF within quotes":      {"t.csv", "a,b\r\n\"x\r\ny\",2\r\n", Options{}, ab, [][]string{{"x\r\ny", "2"}}},
		"Python on Windows":       {"t.csv", "a,b\r\r\n1,2\r\r\n", Options{}, ab, [][]string{{"1", "2"}}},
		"Excel on a Mac":          {"t.csv", "a,b\r1,\"x\ny\"\r2,z", Options{}, ab, [][]string{{"1", "x\ny"}, {"2", "z"}}},
		"a list with CR":          {"t.txt", "x\ry\r", Options{}, []string{"1"}, [][]string{{"x"}, {"y"}}},
		"Windows paths":           {"t.csv", "a,b\n\"C:\\x\\\",\\\\y\\\n1,2\n", Options{}, ab, [][]string{{`C:\x\`, `\\y\`}, {"1", "2"}}},
		"decimal commas": {"t.csv", "0,1;0,5\n0,2;0,7\n", Options{NoHeader: true}, []string{"1", "2"},
			[][]string{{"0,1", "0,5"}, {"0,2", "0,7"}}},
		"a comma in a name":        {"t.csv", "a;b, c\nx;1,50\n", Options{}, []string{"a", "b, c"}, [][]string{{"x", "1,50"}}},
		"an empty first line":      {"t.csv", "\na;b\n1;2\n", Options{}, ab, [][]string{{"1", "2"}}},
		"a separator of two bytes": {"t.csv", "sep=§\na§b\n\"§\"§2\n", Options{}, ab, [][]string{{"§", "2"}}},
		"commands with bars": {"t.csv", "ls | wc\ndf | wc\n", Options{NoHeader: true}, []string{"1"},
			[][]string{{"ls | wc"}, {"df | wc"}}},
		"R with spaces":        {"t.csv", "\"a\" \"b\"\n\"x y\" 2\n", Options{}, ab, [][]string{{"x y", "2"}}},
		"pandas":               {"t.csv", ",a\n0,x\n", Options{}, []string{"1", "a"}, [][]string{{"0", "x"}}},
		"pandas without names": {"t.csv", ",0,1\n0,x,y\n", Options{}, []string{"_1", "0", "1"}, [][]string{{"0", "x", "y"}}},
		"a join":               {"t.csv", "a,b, a\n1,2,3\n", Options{}, []string{"a", "b", "3"}, [][]string{{"1", "2", "3"}}},
		"n and N":              {"t.csv", "n,N\n1,2\n", Options{}, []string{"n", "N"}, [][]string{{"1", "2"}}},
		"not Parquet":          {"t.csv", "PAR1,BZh9\n1,2\n", Options{}, []string{"PAR1", "BZh9"}, [][]string{{"1", "2"}}},
		"a surrogate pair":     {"t.jsonl", `{"a":"\ud83d\ude00","b":"\\udce9"}`, Options{}, ab, [][]string{{"😀", `\udce9`}}},
		"spaces after commas":  {"t.csv", "a, b\n1, \"x, y\"\n2, z\n  \n", Options{}, ab, [][]string{{"1", "x, y"}, {"2", "z"}}},
		"a bar in one value":   {"t.csv", "p|q\n\"x, y\"\n", Options{NoHeader: true}, []string{"1"}, [][]string{{"p|q"}, {"x, y"}}},
		"write.table": {"t.tsv", "\"a\"\t\"b\"\n\"r1\"\t\"x\"\t2\n", Options{}, []string{"1", "a", "b"},
			[][]string{{"r1", "x", "2"}}},
		"find -print0": {"-", "x\ny\x00z\r\x00", Options{Null: true}, []string{"1"}, [][]string{{"x\ny"}, {"z\r"}}},
	} {
		table, err := Read(t.Context(), tc.file, iotest.HalfReader(strings.NewReader(tc.text)), tc.o)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		got := table.Rows
		values := slices.Collect(got.All())
		if got.File != tc.file || got.Len() != len(values) || !slices.Equal(got.Columns, tc.columns) ||
			!reflect.DeepEqual(values, tc.values) {
			t.Errorf("%s: got %q %q, want %q %q", name, got.Columns, values, tc.columns, tc.values)
		}
	}
}

// TestAmbiguitiesAreReported: a table that can be read in two ways gets a warning, and an ordinary one gets none.
func TestAmbiguitiesAreReported(t *testing.T) {
	for _, tc := range []struct{ file, text, want string }{
		{"t.tsv", "a\tb\n1\t\"x\n2\ty\"\n", "-quotes double"},
		{"t.tsv", "a\tb\n1\t\"x\"\n", "-quotes none"},
		{"t.tsv", "a,b\n1,2\n", "-separator ','"},
		{"t.csv", "a;b, c\nx;1,50\n", "-separator ','"},
		{"t.csv", "a,b\n1,x\ry\n", "line 2 has an unquoted carriage return"},
		{"t.csv", "n,N\n1,2\n", "share the variable SHEAF_ROW_N"},
		{"t.csv", "a,a\n1,2\n", `the second is called "2"`},
		{"t.csv", "0.1,1\n0.2,2\n", "-no-header"},
		{"t.csv", "101\n102\n", "-no-header"},
		{"t.csv", "sample,city\ns1, Paris\ns2,\ns3, Rome\n", `column "city" begins with a space`},
		{"t.csv", "sample,city\ns1, Paris\ns2,Rome\n", ""},
		{"t.csv", "country,2019\nfr,2\n", ""},
		{"t.tsv", "id\tcode\r\n1\t\"if x:\n\treturn 1\"\r\n2\ty\r\n", "-quotes none"}, // read with quotes, as Python wrote it
		{"t.tsv", "\"a\"\t\"b\"\n\"x\"\t1\n", ""},
		{"t.tsv", "a\tb\n1\t{\"x\":\"\\\"\"}\n", ""},
		{"t.csv", "a;b\n1,5;5\" disk\n", ""},
		{"t.csv", "a,b\n\"x;y\",\"C:\\\\\"\n", ""},
	} {
		table, err := Read(t.Context(), tc.file, strings.NewReader(tc.text), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(table.Warnings, "\n"); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s %q: got %q, want %q", tc.file, tc.text, got, tc.want)
		}
	}
}

// TestRowsKeepTheirNumbers: a blank line was a row, so that rm -rf res/{} removed all of res. The outputs of the others have their numbers.
func TestRowsKeepTheirNumbers(t *testing.T) {
	table, err := Read(t.Context(), "names.txt", strings.NewReader("\na\nb\n\n \t\nc\n\nd\n\n"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	var got []int
	for i := range table.Rows.Len() {
		got = append(got, table.Numbers.Number(i))
	}
	if want := []int{2, 3, 6, 8}; !slices.Equal(got, want) {
		t.Errorf("got the numbers %v, want %v", got, want)
	}
}

func TestUsedColumnsMayNotBeOmitted(t *testing.T) {
	const text = `{"a":1,"b":2}` + "\n" + `{"a":1,"c":3}` + "\n"
	table, err := Read(t.Context(), "t.jsonl", strings.NewReader(text), Options{})
	if err != nil {
		t.Fatal(err)
	}
	for column, want := range []string{"<nil>", `t.jsonl:2: this row has no "b"`, `t.jsonl:1: this row has no "c"`} {
		err := table.CheckUsed(func(c int) bool { return c == column })
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("column %d: got %v, want %s", column, err, want)
		}
	}
}

// endlessReader repeats a text, and counts the bytes that are read.
type endlessReader struct {
	text string
	read int
}

func (e *endlessReader) Read(b []byte) (int, error) {
	for n := 0; n < len(b); {
		n += copy(b[n:], e.text[(e.read+n)%len(e.text):])
	}
	e.read += len(b)
	return len(b), nil
}

// TestLimitsApplyWhileReading: tables past a limit were held in memory, as strings, before they were rejected.
func TestLimitsApplyWhileReading(t *testing.T) {
	for _, tc := range []struct {
		file, begin, repeated, want string
		maxRead                     int
	}{
		{"t.txt", "", strings.Repeat("x", 999), "t.txt:1: the row is too long", 2 * maxLine},
		{"t.txt", "a\n" + strings.Repeat("\t", 13_000), "x\n", "t.txt:2: the row is too long", 2 * maxLine},
		{"t.jsonl", "{", strings.Repeat(`"a":1,`, 999), "t.jsonl:1: the row is too long", 2 * maxLine},
		{"t.csv", "", strings.Repeat("1,0\n", 9999), "t.csv is too large", MaxTable + maxLine},
	} {
		in := &endlessReader{text: tc.repeated}
		_, err := Read(t.Context(), tc.file, io.MultiReader(strings.NewReader(tc.begin), in), Options{})
		if sheaf.ClassOf(err) != sheaf.TooLarge || !strings.Contains(err.Error(), tc.want) || in.read > tc.maxRead {
			t.Errorf("got %v after %d bytes, want %q after at most %d", err, in.read, tc.want, tc.maxRead)
		}
	}
	r := &reader{name: "t", out: &sheaf.Rows{Columns: numberedColumns(1)}, blank: sheaf.MaxPartitions}
	if err := r.add(1, [][]byte{[]byte("x")}); sheaf.ClassOf(err) != sheaf.TooLarge || r.out.Count > 0 {
		t.Errorf("a row after too many empty ones: got %v with %d rows, want the limit with none", err, r.out.Count)
	}
}

// TestReadRejects: each error names the file and the line.
func TestReadRejects(t *testing.T) {
	for name, tc := range map[string]struct{ file, text, want string }{
		"fewer values":       {"r.csv", "a,b\n\"x\ny\",2\n1\n", "r.csv:4: the table has 2 columns, and this row has 1"},
		"more values":        {"r.csv", "a,b\n1,2,3\n", "r.csv:2: the table has 2 columns, and this row has 3"},
		"an unnamed value":   {"r.csv", "a,b,\n1,2,3\n", "r.csv:2: column 3 has a value and no name"},
		"text after a quote": {"r.csv", "sep=,\na,b\n\"5\" disk,2\n", "r.csv:3: the quoted value that begins in line 3 does not end"},
		"a wide row":         {"r.csv", strings.Repeat("a,", 2*maxColumns), "r.csv:1: the row is too long"},
		"Latin-1 in JSON":    {"r.jsonl", "{\"a\":\"M\xfcller\"}", "r.jsonl:1: this line is not UTF-8"},
		"a lone surrogate":   {"r.jsonl", `{"a":"caf\udce9"}`, `r.jsonl:1: the lone surrogate \udce9`},
		"one in UTF-16":      {"r.txt", "\xff\xfea\x00\n\x00\xe9\xdc", `r.txt:2: column "1" is not UTF-8`},
		"truncated xz":       {"r.csv.xz", "\xfd7zXZ\x00", "read r.csv.xz: unexpected EOF"},
		"lz4":                {"r.csv.lz4", "\x04\x22\x4d\x18", "r.csv.lz4 is compressed by lz4"},
		"truncated gzip":     {"r.csv.gz", "\x1f\x8b\x08\x00", "truncated"},
		"an open quote":      {"r.csv", "a,b\n\"1,2\n3,4\n", "the quoted value that begins in line 2 does not end"},
		"Latin-1":            {"r.csv", "a,b\n1,2\n\xe4,2\n", `r.csv:3: column "a" is not UTF-8 text`},
		"only a header":      {"r.csv", "a,b\n", "r.csv has no rows"},
		"nothing":            {"r.csv", "", "r.csv has no rows"},
		"a spreadsheet":      {"r.xlsx", "PK\x03\x04", "r.xlsx is a spreadsheet"},
		"a renamed one":      {"r.csv", "PK\x03\x04", "r.csv is a spreadsheet"},
		"a NUL":              {"-", "a\nb\x00c\n", "-:2: column \"1\" has a NUL"},
		"a list":             {"r.json", "[]", "r.json is not a table"},
		"no object":          {"r.jsonl", "{\"a\":1}\n[1]\n", "r.jsonl:2: this is not a JSON object"},
		"an object cut off":  {"r.jsonl", "{\"a\":1}\n{\"a\":1\n", "r.jsonl:2: this object does not end"},
		"a name twice":       {"r.jsonl", "{\"a\":1,\"a\":2}\n", `r.jsonl:1: "a" is given twice`},
		"two objects a line": {"r.jsonl", "{\"a\":1} {\"a\":2}\n", "r.jsonl:1: there is more than one value"},
	} {
		got, err := Read(t.Context(), tc.file, strings.NewReader(tc.text), Options{})
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, %v, want %q", name, got, err, tc.want)
		}
	}
}

// FuzzRead: every table that is read has a value for each column, and can be sent to the servers.
func FuzzRead(f *testing.F) {
	for _, s := range []string{"a,b\n1,2\n", "sep=;\r\na;b\r\n\"1\n\";2\r\n", "{\"a\":1}\n{\"a\":null}", "\xff\xfea\x00\n\x001\x00",
		"a,b,\n1,2,\n"} {
		f.Add(uint8(0), []byte(s))
		f.Add(uint8(2), []byte(s))
	}
	f.Fuzz(func(t *testing.T, kind uint8, text []byte) {
		name := []string{"r.csv", "r.tsv", "r.jsonl", "-"}[kind%4]
		table, err := Read(t.Context(), name, bytes.NewReader(text), Options{NoHeader: kind&4 > 0, Null: kind&8 > 0})
		if err != nil {
			return
		}
		got := table.Rows
		got.Values = slices.Collect(got.All())
		for i, row := range got.Values {
			if len(row) != len(got.Columns) {
				t.Fatalf("row %d: got %d values, want %d", i, len(row), len(got.Columns))
			}
			for _, v := range row {
				if !utf8.ValidString(v) || strings.Contains(v, "\x00") {
					t.Fatalf("row %d: got %q, want UTF-8 without NUL", i, v)
				}
			}
		}
		if e, err := Encode(got); err != nil || e.Count != got.Count {
			t.Fatalf("got %+v, %v, want %d encoded rows", e, err, got.Count)
		}
	})
}

// TestInvisibleValuesAreReported: a date with a space at its end is reported. A blank line is skipped.
func TestInvisibleValuesAreReported(t *testing.T) {
	for _, tt := range []struct {
		file, text string
		options    Options
		want       string
	}{
		{"t.txt", "a\nb \nc \n", Options{}, "line 2 has a value that ends with a space"},
		{"t.txt", "a\r\nb\u00a0\r\n", Options{}, "line 2 has a value that ends with a space"},
		{"t.csv", "x,y\na,b\nc\t,d\n", Options{}, "line 3 has a value that ends with a space"},
		{"t.txt", "a\n\n\nb \n", Options{}, "line 4 has a value that ends with a space"},
		{"t.txt", "a\n  \nb\n", Options{}, ""},
		{"t.txt", "a \n\nb\n", Options{}, "line 1 has a value that ends with a space"},
		{"t.txt", "a\nb\n\n\n", Options{}, ""},
		{"t.txt", "a\n\n  \nb c\n", Options{}, ""},
		{"t.txt", "a \x00b\x00", Options{Null: true}, ""},
		{"t.jsonl", `{"a": "b "}`, Options{}, ""},
		{"t.csv", "x,y\na,\"b\n\"\n", Options{}, ""},
	} {
		table, err := Read(t.Context(), tt.file, strings.NewReader(tt.text), tt.options)
		if err != nil {
			t.Fatal(err)
		}
		got := table.Warnings
		if tt.want == "" && len(got) > 0 || tt.want != "" && (len(got) != 1 || !strings.Contains(got[0], tt.want)) {
			t.Errorf("%s %q: got %q, want %q", tt.file, tt.text, got, tt.want)
		}
	}
}

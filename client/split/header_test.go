package split

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestHeaderOnlyInFirstPiece: a program that expects a header would lose the first record of the other pieces.
func TestHeaderOnlyInFirstPiece(t *testing.T) {
	rows := strings.Repeat("a,1\n", 9000)
	for _, tt := range []struct {
		name, content, kind string
		header              int
		want                string
	}{
		{"t.csv", "id,v\n" + rows, "csv", 0, `"id,v"`},
		{"t.txt", "id,v\n" + rows, "csv", 0, `"id,v"`},
		{"t.csv.gz", compressInParts(t, "id,v\n"+rows, false), "csv", 0, `"id,v"`},
		{"t.tsv", "id\tv\n" + strings.ReplaceAll(rows, ",", "\t"), "lines", 0, `"id\tv"`},
		{"t.vcf", "##fileformat=VCFv4.2\n#CHROM\n" + rows, "lines", 0, "##fileformat"},
		{"t.sam", "@HD\tVN:1.6\n" + rows, "lines", 0, "@HD"},
		{"t.csv", "name,town\n" + strings.Repeat("a,b\n", 9000), "csv", 0, `"name,town"`},
		{"t.sam", rows, "lines", 0, ""},
		{"t.log", "id,v\n" + rows, "lines", 0, ""},
		{"t.csv", "id,v\n" + rows, "csv", 1, ""},
		{"t.csv", rows, "csv", 0, ""},
		{"t.csv.gz", compressInParts(t, "id,v\na,1\n", false), "csv", 0, ""},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, tt.name), []byte(tt.content), 0o644); err != nil {
			t.Fatal(err)
		}
		job := recordsJob("file://"+dir, sheaf.Split{Records: tt.kind, Header: tt.header, MaxBytes: 20_000})
		sources := source.Config{Files: []source.Root{{Path: dir}}}
		_, stats, err := shards(t, job, sources)
		if (err != nil) != (tt.want != "") || !strings.Contains(fmt.Sprint(err), tt.want) || len(stats.Warnings) > 0 {
			t.Errorf("%s as %s with header %d: got %q, %v, want the error %q", tt.name, tt.kind, tt.header, stats.Warnings, err, tt.want)
		}
		job.Split.NoHeader = tt.header == 0
		if _, _, err := shards(t, job, sources); err != nil {
			t.Errorf("%s as %s with the stated header %d: got %v, want no error", tt.name, tt.kind, tt.header, err)
		}
	}
}

// TestTitleIsNoHeader: each piece began with the title of an exported table, and only the first had the names of its columns.
func TestTitleIsNoHeader(t *testing.T) {
	numbers, words := strings.Repeat("a,1,x\n", 9000), strings.Repeat("ann,oslo\n", 9000)
	for name, tt := range map[string]struct {
		content      string
		header, want int // want is 0 if the file is cut
	}{
		"title":              {"Orders of December\nid,v,w\n" + numbers, 1, 2},
		"one word":           {"Orders\nid,v,w\n" + numbers, 1, 2},
		"from a spreadsheet": {"\ufeffOrders,,\r\n,,\r\nid,v,w\r\n" + strings.ReplaceAll(numbers, "\n", "\r\n"), 1, 3},
		"with a comma":       {"Orders, December\n\nid,v,w\n" + numbers, 1, 3},
		"quoted":             {"\"Orders,\nDecember\"\nid,v,w\n" + numbers, 1, 2},
		"several lines":      {"Orders\nExported by Ann\n\nid,v,w\n" + numbers, 1, 4},
		"comment":            {"# exported today\nid,v,w\n" + numbers, 1, 2},
		"semicolons":         {"Orders\nid;v;w\n" + strings.Repeat("a;1;2,5\n", 9000), 1, 2},
		"tabs":               {"Orders\nid\tv\tw\n" + strings.ReplaceAll(numbers, ",", "\t"), 1, 2},
		"carriage returns":   {"Orders\rid,v,w\r" + strings.ReplaceAll(numbers, "\n", "\r"), 1, 2},
		"above text":         {"Our customers\nname,town\n" + words, 1, 2},
		"key and value":      {"Account,12345\nid,v,w\n" + numbers, 1, 2},
		"years as names": {"Source,Indicators,\n\nUpdated,2024-01-01,\n\nname,code,1960,1961,\n" +
			strings.Repeat("a,b,1,2,\n", 9000), 1, 5},
		"a summary": {"Description,,Sum\nOpening,,5\nClosing,,7\n\nday,text,amount,sum\n" +
			strings.Repeat("x,y,1,2\n", 9000), 1, 5},
		"blank below the names": {"id,v,w\n\n" + numbers, 1, 0},
		"apart from text":       {"Customers\n\nname,town\n" + words, 1, 3},
		"compressed":            {compressInParts(t, "Orders\nid,v,w\n"+numbers, false), 1, 2},
		"the right number":      {"Orders\nid,v,w\n" + numbers, 2, 0},
		"one piece":             {"Orders\nid,v,w\na,1,x\n", 1, 0},
		"no title":              {"id,v,w\n" + numbers, 1, 0},
		"one column":            {"Full name\n" + strings.Repeat("Smith, Ann\n", 9000), 1, 0},
		"row names of R":        {"\"town\"\n" + words, 1, 0},
		"unnamed columns":       {"id,,\n" + numbers, 1, 0},
		"one column of lists":   {"tags\n" + strings.Repeat("red;green;blue\n", 9000), 1, 0},
		"longer records":        {"user,items\n" + strings.Repeat("ann,milk,eggs,tea\n", 9000), 1, 0},
		"padded, text first":    {"id,amount,,\na,pending,,\n" + strings.Repeat("b,5,,\n", 9000), 1, 0},
		"one name":              {"name,,,\n" + strings.Repeat("ann,oslo,red,cat\n", 9000), 1, 0},
		"index of pandas":       {",town\n" + words, 1, 0},
		"units":                 {"id,v,w\nname,kg,text\n" + numbers, 1, 0},
		"lists in a column":     {"first name,tags\n" + strings.Repeat("ann,red;green;blue\n", 9000), 1, 0},
		"list of commands":      {"the command\n" + strings.Repeat("cat|sort|wc\n", 9000), 1, 0},
		"typed with spaces":     {"id, v, w\na, none yet, x\n" + strings.Repeat("a, 1, x\n", 9000), 1, 0},
		"separator for Excel":   {"sep=,\nid,v,w\n" + numbers, 1, 0}, // it has a warning
	} {
		dir, file := t.TempDir(), "t.csv"
		if name == "compressed" {
			file += ".gz"
		}
		if err := os.WriteFile(filepath.Join(dir, file), []byte(tt.content), 0o644); err != nil {
			t.Fatal(err)
		}
		job := recordsJob("file://"+dir, sheaf.Split{Records: sheaf.RecordsCSV, Header: tt.header, MaxBytes: 2000})
		_, _, err := shards(t, job, source.Config{Files: []source.Root{{Path: dir}}})
		e, isRejected := errors.AsType[*sheaf.Error](err)
		if tt.want == 0 && err != nil || tt.want > 0 && (!isRejected || !strings.Contains(e.Hint, fmt.Sprint("header = ", tt.want))) {
			t.Errorf("%s: got %v, want the header %d", name, err, tt.want)
		}
	}
}

package split

import (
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
		_, stats, err := shards(t, job, source.Config{Files: []source.Root{{Path: dir}}})
		if got := strings.Join(stats.Warnings, "\n"); err != nil || !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s as %s with header %d: got %q, %v, want %q", tt.name, tt.kind, tt.header, got, err, tt.want)
		}
	}
}

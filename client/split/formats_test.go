package split

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

var everySource = map[string]func(*testing.T, string, string) *testSource{"disk": diskSource, "S3": bucketSource, "HTTPS": webSource}

// Small files in a format that records cannot read reached their tasks without a warning.
func TestSmallBinaryFilesAreReported(t *testing.T) {
	for _, c := range []struct{ source, name, content, want string }{
		{"S3", "a.log.xz", "\xfd7zXZ\x00...", "compressed by xz"},
		{"S3", "a.ZIP", "PK\x03\x04...", "zip archive"},
		{"disk", "a.log.1", "BZh91AY&SY...", "compressed by bzip2"},
		{"disk", "a.log.2", "\x1f\x8b\x08...", "compressed by gzip"},
		{"disk", "a.log.3", "\x04\x22\x4d\x18...", "compressed by lz4"},
		{"disk", "a.csv", "PAR1,BZh\n", ""},
	} {
		p := everySource[c.source](t, c.name, c.content)
		_, stats, err := shards(t, recordsJob(p.url, sheaf.Split{Records: sheaf.RecordsLines}), p.sources)
		got := strings.Join(stats.Warnings, "\n")
		if err != nil || stats.Partitions != 1 || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %+v, %v, want one partition and the warning %q", c.name, stats, err, c.want)
		}
	}
}

// Directories that the glob matched were dropped without a warning.
func TestSkippedDirectoriesAreReported(t *testing.T) {
	p := diskSource(t, "a.log", "a\n")
	if err := os.Mkdir(filepath.Join(strings.TrimPrefix(p.url, "file://"), "old"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ glob, match, want string }{
		{"/*", "", `1 matched directory was skipped, because records cuts only files: "/in/old"; the glob "/**" includes`},
		{"/*", sheaf.MatchFiles, ""},
		{"/**", "", ""},
		{"/*.log", "", ""},
	} {
		job := recordsJob(p.url, sheaf.Split{Records: sheaf.RecordsLines, Match: c.match})
		job.Split.Glob = c.glob
		_, stats, err := shards(t, job, p.sources)
		if got := strings.Join(stats.Warnings, "\n"); err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestParquetOfEverySource(t *testing.T) {
	data, err := os.ReadFile("../../data/parquet/testdata/duckdb.parquet")
	if err != nil {
		t.Fatal(err)
	}
	for kind, serve := range everySource {
		p := serve(t, "t.parquet", string(data))
		job := recordsJob(p.url, sheaf.Split{Records: sheaf.RecordsParquet, MaxBytes: 100})
		all, _, err := shards(t, job, p.sources)
		if err != nil || len(all) != 4 {
			t.Fatalf("%s: got %d partitions, %v, want 4", kind, len(all), err)
		}
		for _, sh := range all {
			piece, err := stageAndRead(t, job, p.sources, sh)
			if err != nil || !strings.HasPrefix(piece, "PAR1") || !strings.HasSuffix(piece, "PAR1") {
				t.Errorf("%s: got %q, %v, want a Parquet file", kind, piece, err)
			}
		}
	}
}

// A plain file on disk is not copied.
func TestStdinOfEverySource(t *testing.T) {
	table := bigTable()
	for kind, serve := range everySource {
		for name, content := range map[string]string{"a.csv": table, "a.csv.gz": compressInParts(t, table, false)} {
			for _, maxBytes := range []sheaf.Size{100_000, 1 << 20} {
				p := serve(t, name, content)
				all, _, err := shards(t, recordsJob(p.url, sheaf.Split{Records: sheaf.RecordsCSV, Header: 1, MaxBytes: maxBytes}),
					p.sources)
				if err != nil {
					t.Fatal(err)
				}
				got := pieceHeader
				for _, sh := range all {
					piece, copied := readStdin(t, p, sh)
					if !strings.HasPrefix(piece, pieceHeader) || copied == (kind == "disk" && name == "a.csv") {
						t.Fatalf("%s, %s: got %.20q, copied: %v", kind, name, piece, copied)
					}
					got += piece[len(pieceHeader):]
				}
				if got != table {
					t.Errorf("%s, %s: got pieces that do not add up to the file, want its content", kind, name)
				}
			}
		}
	}
}

func readStdin(t *testing.T, p *testSource, sh sheaf.Shard) (content string, copied bool) {
	t.Helper()
	src, err := source.Open(p.url, p.sources)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = src.Close() }()
	tree, err := (&stage.Stager{Stdin: true}).Stage(t.Context(), filepath.Join(t.TempDir(), "tree"), sh,
		[]stage.Input{{Name: "in", Mount: "/in", Source: src}})
	if err != nil {
		t.Fatal(err)
	}
	in := tree.Stdin
	data, err := os.ReadFile(in.Host)
	if err != nil {
		t.Fatal(err)
	}
	return string(data[:in.Header]) + string(data[in.Offset:in.Offset+in.Length]), tree.Bytes > 0
}

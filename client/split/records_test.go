package split

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/https"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

const pieceHeader = "id,text,more\n"

// bigTable returns a table with newlines in fields.
func bigTable() string {
	var b strings.Builder
	b.WriteString(pieceHeader)
	for i := range 9000 {
		fmt.Fprintf(&b, "%d,\"line\nof ,%d\",\"\"\n", i, i*i)
	}
	return b.String()
}

// compressInParts compresses content as several members or frames.
func compressInParts(t *testing.T, content string, useZstd bool) string {
	t.Helper()
	var out bytes.Buffer
	for part := range slices.Chunk([]byte(content), 20_000) {
		var w io.WriteCloser = gzip.NewWriter(&out)
		if useZstd {
			w, _ = zstd.NewWriter(&out)
		}
		_, err := w.Write(part)
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

// testSource serves one file, and counts the bytes that it sends.
type testSource struct {
	url     string
	sources source.Config
	sent    atomic.Int64
	replace func(content string)
}

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (s countingWriter) Write(b []byte) (int, error) {
	s.sent.Add(int64(len(b)))
	return s.ResponseWriter.Write(b)
}

func diskSource(t *testing.T, name, content string) *testSource {
	dir := t.TempDir()
	p := &testSource{url: "file://" + dir, sources: source.Config{Files: []source.Root{{Path: dir}}}}
	p.replace = func(content string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p.replace(content)
	return p
}

func bucketSource(t *testing.T, name, content string) *testSource {
	backend := s3mem.New()
	if err := backend.CreateBucket("data"); err != nil {
		t.Fatal(err)
	}
	p := &testSource{url: "s3://data/in/"}
	inner := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		inner.ServeHTTP(countingWriter{w, &p.sent}, r)
	}))
	t.Cleanup(server.Close)
	p.replace = func(content string) {
		if _, err := backend.PutObject("data", "in/"+name, map[string]string{"Last-Modified": "Mon, 02 Jan 2006 15:04:05 GMT"},
			strings.NewReader(content), int64(len(content)), nil); err != nil {
			t.Fatal(err)
		}
	}
	p.replace(content)
	open := s3.Opener([]s3.Bucket{{Pattern: "data", Endpoint: server.URL, Region: "us-east-1", PathStyle: true,
		Credentials: credentials.NewStaticV4("key", "secret", "")}})
	p.sources.Others = map[string]source.Opener{"s3": open}
	return p
}

func webSource(t *testing.T, name, content string) *testSource {
	p := &testSource{replace: func(now string) { content = now }}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("whole") {
			r.Header.Del("Range")
		}
		w.Header().Set("ETag", fmt.Sprintf(`"%d-%x"`, len(content), content[len(content)-9:]))
		http.ServeContent(countingWriter{w, &p.sent}, r, "", time.Time{}, strings.NewReader(content))
	}))
	t.Cleanup(server.Close)
	p.url = server.URL + "/" + name
	open, err := https.Opener(https.Options{Hosts: []https.Host{{Pattern: "127.0.0.1", Private: true,
		CAs: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})}}})
	if err != nil {
		t.Fatal(err)
	}
	p.sources.Others = map[string]source.Opener{"https": open}
	return p
}

func recordsJob(url string, s sheaf.Split) *sheaf.Job {
	s.Glob = "/**"
	return &sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Mount: "/in", Source: url}}, Split: &s}
}

func shards(t *testing.T, job *sheaf.Job, from source.Config) ([]sheaf.Shard, shard.Stats, error) {
	t.Helper()
	var all []sheaf.Shard
	stats, err := List(t.Context(), job, nil, from, func(v *shard.View) error {
		all = append(all, v.Shard())
		return nil
	})
	return all, stats, err
}

// stageAndRead stages a shard and returns the content of its files.
func stageAndRead(t *testing.T, job *sheaf.Job, from source.Config, sh sheaf.Shard) (string, error) {
	t.Helper()
	src, err := source.Open(job.Inputs[0].Source, from)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = src.Close() }()
	tree, err := (&stage.Stager{}).Stage(t.Context(), filepath.Join(t.TempDir(), "tree"), sh,
		[]stage.Input{{Name: "in", Mount: "/in", Source: src}})
	if err != nil {
		return "", err
	}
	var all []byte
	for _, a := range sh.Atoms() {
		b, err := os.ReadFile(filepath.Join(tree.Mounts[0].Host, strings.TrimPrefix(a.Path, "/in/")))
		if err != nil || int64(len(b)) != a.Size {
			t.Fatalf("%s has %d bytes, want %d: %v", a.Path, len(b), a.Size, err)
		}
		all = append(all, b...)
	}
	return string(all), errors.Join(tree.Verify(), tree.Remove())
}

// TestPiecesOfEverySource cuts a table in every kind of source and compression, and reads the pieces.
func TestPiecesOfEverySource(t *testing.T) {
	table := bigTable()
	for kind, serve := range map[string]func(*testing.T, string, string) *testSource{"disk": diskSource, "S3": bucketSource,
		"HTTPS": webSource} {
		for suffix, content := range map[string]string{"": table, ".gz": compressInParts(t, table, false),
			".zst": compressInParts(t, table, true)} {
			for _, records := range []string{sheaf.RecordsCSV, sheaf.RecordsLines} {
				t.Run(kind+suffix+" "+records, func(t *testing.T) {
					p := serve(t, "big table.csv"+suffix, content)
					job := recordsJob(p.url, sheaf.Split{Records: records, Header: 1, MaxBytes: 60_000})
					job.Reuse = records == sheaf.RecordsCSV
					all, stats, err := shards(t, job, p.sources)
					if err != nil {
						t.Fatal(err)
					}
					if stats.Partitions != len(all) || len(all) < 4 || stats.Largest > 60_000 {
						t.Errorf("got %d partitions and %+v, want at least 4 of at most 60,000 bytes", len(all), stats)
					}
					got := pieceHeader
					for i, sh := range all {
						if a := sh.Atoms()[0]; a.Path != fmt.Sprintf("/in/big table.%06d.csv", i) {
							t.Errorf("piece %d: got the path %q, want it numbered", i, a.Path)
						}
						piece, err := stageAndRead(t, job, p.sources, sh)
						if err != nil {
							t.Fatal(err)
						}
						records, ok := strings.CutPrefix(piece, pieceHeader)
						if !ok || i+1 < len(all) && !strings.HasSuffix(records, "\"\"\n") && job.Split.Records == sheaf.RecordsCSV {
							t.Errorf("piece %d: got %.20q…%q, want the header and whole records", i, piece, piece[len(piece)-20:])
						}
						got += records
					}
					if got != table {
						t.Error("got pieces that do not add up to the file, want its content")
					}
					// The file once to find the records, and each piece once with the beginning for the header.
					if limit := int64(2*len(content) + len(all)*(64<<10+2000)); p.sent.Load() > limit {
						t.Errorf("got %d bytes sent for a file of %d, want at most %d", p.sent.Load(), len(content), limit)
					}
					p.replace(content[:len(content)/2] + "x" + content[len(content)/2:])
					if _, err := stageAndRead(t, job, p.sources, all[1]); sheaf.ClassOf(err) != sheaf.Conflict {
						t.Errorf("after the file changed: got %v, want Conflict", err)
					}
				})
			}
		}
	}
}

// TestServerWithoutRanges checks that a large file is not transferred again for each of its pieces.
func TestServerWithoutRanges(t *testing.T) {
	p := webSource(t, "big.csv", bigTable())
	_, _, err := shards(t, recordsJob(p.url+"?whole", sheaf.Split{Records: sheaf.RecordsLines, MaxBytes: 60_000}), p.sources)
	if sheaf.ClassOf(err) != sheaf.Unsupported || !strings.Contains(err.Error(), "sends only whole files") {
		t.Error(err)
	}
}

// TestGrownFile checks that a log that grew keeps the fingerprints of its complete pieces.
func TestGrownFile(t *testing.T) {
	content := strings.Repeat("a line of a log\n", 5001)
	p := diskSource(t, "app.log", content)
	job := recordsJob(p.url, sheaf.Split{Records: sheaf.RecordsLines, MaxBytes: 10_000})
	job.Reuse = true
	prints := func() (all []shard.Fingerprint) {
		f := shard.NewFingerprinter(job)
		if _, err := List(t.Context(), job, nil, p.sources, func(v *shard.View) error {
			all = append(all, f.Fingerprint(v))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return all
	}
	before := prints()
	p.replace(content + strings.Repeat("another line\n", 1000))
	after := prints()
	if n := len(before) - 1; len(after) <= len(before) || !slices.Equal(before[:n], after[:n]) || before[n] == after[n] {
		t.Errorf("before the file grew: %x; got %x, want the complete pieces unchanged", before, after)
	}
}

// TestNamesOfPieces checks the names of pieces, and their collisions with other files.
func TestNamesOfPieces(t *testing.T) {
	long := strings.Repeat("12345678\n", 3)
	for name, tc := range map[string]struct {
		files map[string]string
		batch int
		want  string // partitions, or the error
	}{
		"small files stay": {map[string]string{"a.csv": "1\n", "b": long, "c.000001.csv": "1\n"}, 1,
			"a.csv|b.000000|b.000001|c.000001.csv"},
		"batches": {map[string]string{"a.csv": "1\n", "b.csv": long, "c.csv": "1\n"}, 2,
			"a.csv b.000000.csv|b.000001.csv c.csv"},
		"no extension": {map[string]string{".profile": long, "d.x/y": long}, 1,
			".profile.000000|.profile.000001|d.x/y.000000|d.x/y.000001"},
		"empty":                 {map[string]string{"a.csv": "", "b.csv.gz": ""}, 1, "a.csv|b.000000.csv"},
		"a numbered file":       {map[string]string{"a.csv": long, "a.000001.csv": "1\n"}, 1, `would both produce "/in/a.000000.csv"`},
		"the file, also packed": {map[string]string{"a.csv": long, "a.csv.gz": ""}, 1, `would both produce "/in/a.000000.csv"`},
	} {
		t.Run(name, func(t *testing.T) {
			p := diskSource(t, "x", "")
			dir := strings.TrimPrefix(p.url, "file://")
			_ = os.Remove(filepath.Join(dir, "x"))
			for file, content := range tc.files {
				if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o755),
					os.WriteFile(filepath.Join(dir, file), []byte(content), 0o644)); err != nil {
					t.Fatal(err)
				}
			}
			all, _, err := shards(t, recordsJob(p.url, sheaf.Split{Records: sheaf.RecordsLines, MaxBytes: 20, BatchSize: tc.batch}),
				p.sources)
			if err != nil {
				if !strings.Contains(err.Error(), tc.want) {
					t.Error(err)
				}
				return
			}
			var got []string
			for _, sh := range all {
				var names []string
				for _, a := range sh.Atoms() {
					names = append(names, strings.TrimPrefix(a.Path, "/in/"))
				}
				got = append(got, strings.Join(names, " "))
			}
			if content := strings.Join(got, "|"); content != tc.want {
				t.Errorf("got %s, want %s", content, tc.want)
			}
		})
	}
}

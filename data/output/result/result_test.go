package result

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func sum(s string) string {
	h := sha256.Sum256([]byte(s))
	return hex.EncodeToString(h[:])
}

// fakeRun is a run with its files in memory, by partition and path.
type fakeRun struct {
	files   []sheaf.File
	content map[string]string // by "partition/path"
	fetched atomic.Int64
	parts   []Partition
}

func (w *fakeRun) file(path string, from ...string) {
	f := sheaf.File{Output: "o", Path: path, Mode: 0o644}
	for i, c := range from {
		p := sheaf.Part{Partition: i, Attempt: uint32(i + 1), Size: int64(len(c)), SHA256: sum(c)}
		f.Parts = append(f.Parts, p)
		f.Size += p.Size
		if w.content == nil {
			w.content = map[string]string{}
		}
		w.content[fmt.Sprintf("%d/%s", i, path)] = c
	}
	if len(from) == 1 {
		f.SHA256 = sum(from[0])
	}
	w.files = append(w.files, f)
}

func (w *fakeRun) link(path, target string) {
	w.files = append(w.files, sheaf.File{Output: "o", Path: path, Link: target, Mode: 0o777})
}

func (w *fakeRun) source() Source {
	var m []byte
	for _, f := range w.files {
		m = append(f.AppendJSON(m), '\n')
	}
	return Source{
		Run: "run-1", Manifest: bytes.NewReader(m), SHA256: sum(string(m)),
		Fetch: func(_ context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			w.fetched.Add(1)
			content := w.content[fmt.Sprintf("%d/%s", p.Partition, f.Path)]
			return io.NopCloser(strings.NewReader(content[min(int(offset), len(content)):])), nil
		},
		Partitions: func(yield func(Partition, error) bool) {
			for _, p := range w.parts {
				if !yield(p, nil) {
					return
				}
			}
		},
	}
}

// tree lists the files in a directory with their content.
func tree(t *testing.T, dir string) []string {
	t.Helper()
	var all []string
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel := strings.TrimPrefix(p, dir+"/")
		if rel == listName {
			return nil
		}
		if d.Type()&fs.ModeSymlink != 0 {
			target, err := os.Readlink(p)
			all = append(all, rel+"->"+target)
			return err
		}
		b, err := os.ReadFile(p)
		all = append(all, rel+"="+string(b))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func write(t *testing.T, dir string, src Source) Summary {
	t.Helper()
	s, err := Write(context.Background(), dir, src)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// listedEntry is a file in manifest.json.
type listedEntry struct {
	entry
	Parts []partEntry `json:"parts"`
}

func TestWrite(t *testing.T) {
	w := &fakeRun{}
	w.file("a/b.txt", "one")
	w.file("all.txt", "first\n", "second\n")
	w.file("bad\xff", "x")
	w.file("empty", "")
	w.link("a/link", "../all.txt")
	w.parts = []Partition{
		{Index: 0, Attempt: 1, Stdout: strings.NewReader("out0\n"), Stderr: strings.NewReader("err0\n")},
		{Index: 2, Attempt: 3, ExitCode: 3, Stdout: strings.NewReader("out2\n")},
		{Index: 10, Attempt: 1, ExitCode: -1},
	}
	dir := t.TempDir() + "/new/folder"
	s := write(t, dir, w.source())
	if !reflect.DeepEqual(s, Summary{Files: 5, Bytes: 17, Fetched: 17}) {
		t.Errorf("got summary %+v, want 5 files and 17 bytes", s)
	}
	want := []string{
		"outputs/o/a/b.txt=one", "outputs/o/a/link->../all.txt", "outputs/o/all.txt=first\nsecond\n", "outputs/o/bad\xff=x",
		"outputs/o/empty=",
		"partitions/0/exit_code=0\n", "partitions/0/stderr=err0\n", "partitions/0/stdout=out0\n",
		"partitions/10/exit_code=-1\n", "partitions/10/stderr=", "partitions/10/stdout=",
		"partitions/2/exit_code=3\n", "partitions/2/stderr=", "partitions/2/stdout=out2\n",
		"stderr=err0\n", "stdout=out0\nout2\n",
	}
	if got := tree(t, dir); !slices.Equal(got, want) {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
	b, err := os.ReadFile(dir + "/manifest.json")
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Run   string
		Files []listedEntry
	}
	if err := sheaf.DecodeStrict(b, &doc); err != nil || doc.Run != "run-1" {
		t.Fatalf("manifest.json: %v: %s", err, b)
	}
	listed := map[string]listedEntry{}
	for _, e := range doc.Files {
		name := e.Path + string(e.PathB64)
		listed[name] = e
		if e.Link != "" {
			continue
		}
		c, err := os.ReadFile(dir + "/" + name)
		if err != nil || int64(len(c)) != e.Size || sum(string(c)) != e.SHA256 {
			t.Errorf("%q: got %d bytes, %s (%v) in the list, want those of the file", name, e.Size, e.SHA256, err)
		}
	}
	if len(listed) != len(want) {
		t.Errorf("got %d listed files, want %d", len(listed), len(want))
	}
	if e := listed["partitions/2/stdout"]; *e.Partition != 2 || *e.Attempt != 3 {
		t.Errorf("stdout of 2: got %+v, want partition 2, attempt 3", e)
	}
	if e := listed["outputs/o/all.txt"]; len(e.Parts) != 2 ||
		e.Parts[1] != (partEntry{Partition: 1, Attempt: 2, Size: 7, SHA256: sum("second\n")}) {
		t.Errorf("joined: got %+v, want two parts", e)
	}
	if e := listed["outputs/o/a/b.txt"]; *e.Partition != 0 || *e.Attempt != 1 {
		t.Errorf("single: got %+v, want partition 0, attempt 1", e)
	}
}

// TestTimesAndModes checks that files keep their modification times and modes, not the time of the download.
func TestTimesAndModes(t *testing.T) {
	w := &fakeRun{}
	modTime := time.Date(2001, 2, 3, 4, 5, 6, 123_456_789, time.UTC)
	for i, name := range []string{"data", "data.index", "tool", "unknown"} {
		w.file(name, name)
		if name != "unknown" {
			w.files[i].Modified = modTime.Add(-time.Duration(i) * time.Hour)
		}
	}
	w.files[2].Mode = 0o755
	check := func(dir string) {
		t.Helper()
		for _, f := range w.files {
			st, err := os.Stat(dir + "/outputs/o/" + f.Path)
			if err != nil || !f.Modified.IsZero() && !st.ModTime().Equal(f.Modified) || st.Mode()&0o111 != 0 != (f.Mode&0o111 != 0) {
				t.Errorf("%s: got time %v and mode %v, want %v and %o", f.Path, st.ModTime(), st.Mode(), f.Modified, f.Mode)
			}
		}
	}
	dir := t.TempDir()
	write(t, dir, w.source())
	check(dir)
	// Existing files may have the time and mode of an earlier run.
	w.files[0].Modified, w.files[0].Mode, w.files[2].Mode = modTime.Add(time.Hour), 0o700, 0o644
	if s := write(t, dir, w.source()); s.Kept != 4 {
		t.Errorf("got %+v, want 4 reused files", s)
	}
	check(dir)
}

func TestWritingAgainFetchesWhatIsMissing(t *testing.T) {
	w := &fakeRun{}
	for i := range 20 {
		w.file(fmt.Sprintf("d%d/f", i), fmt.Sprint("content", i))
	}
	w.file("joined", "ab", "cd")
	dir := t.TempDir()
	src := w.source()
	fetch := src.Fetch
	src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
		if f.Path == "joined" {
			return nil, errors.New("connection lost")
		}
		return fetch(ctx, f, p, offset)
	}
	if _, err := Write(context.Background(), dir, src); err == nil || !strings.Contains(err.Error(), `"joined"`) ||
		!strings.Contains(err.Error(), "connection lost") {
		t.Fatalf("got %v", err)
	}
	if _, err := os.Stat(dir + "/manifest.json"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatal("got a manifest.json for an incomplete result, want none")
	}
	write(t, dir, w.source())
	// One file is corrupt, one missing, one truncated.
	os.WriteFile(dir+"/outputs/o/d3/f", []byte("CONTENT3"), 0o644)
	os.Remove(dir + "/outputs/o/d4/f")
	os.WriteFile(dir+"/outputs/o/joined", []byte("abc"), 0o644)
	w.fetched.Store(0)
	s := write(t, dir, w.source())
	if n := w.fetched.Load(); n != 4 || s.Kept != 18 || s.Files != 21 {
		t.Errorf("got %d fetches and %+v, want 4, and 18 reused files", n, s)
	}
	if b, _ := os.ReadFile(dir + "/outputs/o/d3/f"); string(b) != "content3" {
		t.Errorf("got %q in d3, want content3", b)
	}
}

func TestAnotherResultLeavesNothingOfTheFirst(t *testing.T) {
	a := &fakeRun{}
	a.file("keep", "k")
	a.file("gone/deep/f", "x")
	a.file("becomes/dir", "was in a directory")
	a.file("turns", "was a file")
	a.link("l", "keep")
	a.parts = []Partition{{Index: 5, Stdout: strings.NewReader("5")}}
	dir := t.TempDir()
	write(t, dir, a.source())
	b := &fakeRun{}
	b.file("keep", "k")
	b.file("becomes", "a file")
	b.file("turns/inner", "in a directory")
	b.file("l/x", "where a link was")
	write(t, dir, b.source())
	want := []string{"outputs/o/becomes=a file", "outputs/o/keep=k", "outputs/o/l/x=where a link was",
		"outputs/o/turns/inner=in a directory", "stderr=", "stdout="}
	if got := tree(t, dir); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if _, err := os.Stat(dir + "/partitions/5"); !errors.Is(err, fs.ErrNotExist) {
		t.Error("a partition of the first result is still there")
	}
}

func TestHostileManifests(t *testing.T) {
	for name, c := range map[string]struct {
		setup   func(*fakeRun)
		wantErr string
	}{
		"path up":        {func(w *fakeRun) { w.file("../../x", "x") }, "not clean"},
		"absolute":       {func(w *fakeRun) { w.file("/etc/x", "x") }, "absolute"},
		"output up":      {func(w *fakeRun) { w.file("x", "x"); w.files[0].Output = "../.." }, "name"},
		"link out":       {func(w *fakeRun) { w.link("l", "../../../etc") }, "outside of the output"},
		"link absolute":  {func(w *fakeRun) { w.link("l", "/etc/passwd") }, "outside of the output"},
		"link to output": {func(w *fakeRun) { w.link("l", "../p/x") }, "outside of the output"},
		"links in turn": {func(w *fakeRun) {
			w.file("d/e/f", "x")
			w.link("in", "d/e")
			w.link("out", "in/../../..")
		}, "outside of the output"},
		"wrong digest": {func(w *fakeRun) { w.file("x", "x"); w.content["0/x"] = "y" }, "digest"},
		"too short":    {func(w *fakeRun) { w.file("x", "long"); w.content["0/x"] = "lo" }, "2 bytes early"},
		"sizes":        {func(w *fakeRun) { w.file("x", "long"); w.files[0].Size = 1 << 60 }, "parts of"},
		"negative":     {func(w *fakeRun) { w.file("x", "long"); w.files[0].Parts[0].Size = -1 }, "parts of"},
	} {
		t.Run(name, func(t *testing.T) {
			w := &fakeRun{}
			c.setup(w)
			base := t.TempDir()
			_, err := Write(context.Background(), base+"/dir", w.source())
			if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got %v, want %q", err, c.wantErr)
			}
			if list, _ := os.ReadDir(base); len(list) != 1 {
				t.Errorf("written outside the directory: %v", list)
			}
			if _, err := os.Stat(base + "/dir/manifest.json"); err == nil {
				t.Error("got a manifest.json for an incomplete result, want none")
			}
		})
	}
}

func TestPlantedLinks(t *testing.T) {
	outside := t.TempDir()
	dir := t.TempDir()
	os.MkdirAll(dir+"/outputs", 0o755)
	os.Symlink(outside, dir+"/outputs/o")
	os.Symlink(outside, dir+"/partitions")
	os.Symlink(outside+"/out", dir+"/stdout")
	w := &fakeRun{parts: []Partition{{Index: 0, Stdout: strings.NewReader("x")}}}
	w.file("f", "f")
	write(t, dir, w.source())
	if list, _ := os.ReadDir(outside); len(list) != 0 {
		t.Errorf("written through a link: %v", list)
	}
	if got := tree(t, dir); !slices.Contains(got, "outputs/o/f=f") || !slices.Contains(got, "stdout=x") {
		t.Errorf("got %q", got)
	}
}

func TestManifestOfAnotherRun(t *testing.T) {
	w := &fakeRun{}
	w.file("f", "f")
	src := w.source()
	src.SHA256 = sum("another")
	if _, err := Write(context.Background(), t.TempDir(), src); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("got %v", err)
	}
}

func TestRecordsThatFail(t *testing.T) {
	w := &fakeRun{}
	dir := t.TempDir()
	for name, seq := range map[string]iter.Seq2[Partition, error]{
		"an error": func(yield func(Partition, error) bool) { yield(Partition{}, errors.New("node is gone")) },
		"out of order": func(yield func(Partition, error) bool) {
			_ = yield(Partition{Index: 2}, nil) && yield(Partition{Index: 1}, nil)
		},
	} {
		src := w.source()
		src.Partitions = seq
		if _, err := Write(context.Background(), dir, src); err == nil {
			t.Errorf("%s: got no error, want one", name)
		}
		if _, err := os.Stat(dir + "/manifest.json"); err == nil {
			t.Errorf("%s: got a manifest.json, want none", name)
		}
	}
}

func BenchmarkWrite(b *testing.B) {
	const n = 10_000
	from := b.TempDir()
	w := &fakeRun{}
	for i := range n {
		name := fmt.Sprintf("%02d/f%06d", i/100, i) // sorted, like a merged manifest
		os.MkdirAll(from+"/"+filepath.Dir(name), 0o755)
		c := strings.Repeat(fmt.Sprint(i), 200)
		os.WriteFile(from+"/"+name, []byte(c), 0o644)
		w.file(name, c)
		w.files[i].Modified = time.Now()
	}
	to := b.TempDir()
	// The rounds alternate, and nothing is removed between them: some file systems are slow to create files after that.
	var ours, theirs time.Duration
	for i := 0; b.Loop(); i++ {
		src := w.source()
		src.Fetch = func(_ context.Context, f sheaf.File, _ sheaf.Part, _ int64) (io.ReadCloser, error) {
			return os.OpenFile(from+"/"+f.Path, os.O_RDONLY|noPoll, 0)
		}
		started := time.Now()
		if _, err := Write(b.Context(), fmt.Sprint(to, "/w", i), src); err != nil {
			b.Fatal(err)
		}
		ours += time.Since(started)
		started = time.Now()
		if err := exec.Command("cp", "-r", from, fmt.Sprint(to, "/c", i)).Run(); err != nil {
			b.Fatal(err)
		}
		theirs += time.Since(started)
	}
	b.ReportMetric(float64(n*b.N)/ours.Seconds(), "files/s")
	b.ReportMetric(float64(n*b.N)/theirs.Seconds(), "cp-files/s")
	b.ReportMetric(theirs.Seconds()/ours.Seconds(), "ratio")
}

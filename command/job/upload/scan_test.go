//go:build unix

package upload

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/pack"
	"github.com/sheaf-run/agent/sheaf"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// writeTree creates files, directories ("name/") and links ("-> target"), and gives the test a stat cache.
func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := t.TempDir()
	for name, content := range files {
		parent, base := filepath.Split(name)
		must(t, os.MkdirAll(filepath.Join(dir, parent), 0o755))
		if target, ok := strings.CutPrefix(content, "-> "); ok {
			must(t, os.Symlink(strings.ReplaceAll(target, "$ROOT", dir), filepath.Join(dir, name)))
		} else if base != "" {
			must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
		}
	}
	return dir
}

func scanTree(t *testing.T, tree Tree) (s *sender, groups []*group, err error) {
	s = &sender{cache: openStatCache()}
	t.Cleanup(s.cache.close)
	if s.origins, err = tree.origins(func(string) {}); err == nil {
		groups, err = s.scan(t.Context())
	}
	return s, groups, err
}

// describe returns the entries of a tree with the contents that its packs have.
func describe(t *testing.T, tree Tree) (string, error) {
	s, groups, err := scanTree(t, tree)
	if err != nil {
		return "", err
	}
	var words []string
	for _, g := range groups {
		b, _, err := readIndex(g.file)
		must(t, err)
		index, err := pack.Decode(b)
		must(t, err)
		packs := make([]bytes.Buffer, len(index.Packs))
		for i, ref := range index.Packs {
			must(t, writeSections(t.Context(), &packs[i], s.sections(index, i)))
			if got := sha256.Sum256(packs[i].Bytes()); got != ref.Digest {
				t.Fatalf("got a pack with the digest %x, want %x", got, ref.Digest)
			}
		}
		for _, e := range index.Entries {
			word := e.Path + map[bool]string{true: ">" + e.Link}[e.Kind == pack.Link]
			for _, p := range e.Parts {
				word += "=" + string(packs[p.Pack].Bytes()[p.Offset:][:p.Size])
			}
			words = append(words, word)
		}
	}
	return strings.Join(words, " "), nil
}

func TestEntries(t *testing.T) {
	dir := writeTree(t, map[string]string{
		"p/a.txt": "1", "p/a/b": "2", "p/e/": "", "p/l": "-> a/b", "p/a/abs": "-> $ROOT/p/a.txt", "p/d": "-> a", "p/round": "-> ../p/a.txt",
		"outside": "3", "good/out": "-> ../outside", "a.env": "5", "bad/out": "-> ../a.env",
		"bad/root": "-> /", "bad/gone": "-> ../../none", "bad/ok": "4",
	})
	must(t, unix.Mkfifo(filepath.Join(dir, "bad/fifo"), 0o600))
	project, outside := filepath.Join(dir, "p"), filepath.Join(dir, "outside")
	for _, tt := range []struct {
		root    string
		files   []File
		want    string
		wantErr []string
	}{
		{root: project, want: "a.txt=1 a/abs>../a.txt a/b=2 d>a e/ l>a/b round>a.txt"},
		{root: filepath.Join(project, "l"), want: "l=2"},
		{root: filepath.Join(dir, "good"), want: "out=3"},
		{root: project, files: []File{}, want: ""},
		{root: project, files: []File{{Path: "l"}, {Path: "a.txt"}, {Path: "a.txt"}}, want: "a.txt=1 l=2"},
		{root: project, files: []File{{Path: "l"}, {Path: "a/b"}, {Path: "a", Shallow: true}}, want: "a/ a/b=2 l>a/b"},
		{root: project, files: []File{{Path: "a/b"}, {Path: "a", Shallow: true}, {Path: "a"}}, want: "a/abs=1 a/b=2"},
		{root: project, files: []File{{Path: "d"}, {Path: "d/b"}}, want: "d/b=2"},
		{root: project, files: []File{{Path: "x/y", From: outside}, {Path: "z", From: filepath.Join(project, "e")}}, want: "x/y=3 z/"},
		{root: project, files: []File{{Path: "a"}, {Path: "a/x", From: outside}}, wantErr: []string{`two different files as "a/x"`}},
		{root: project, files: []File{{Path: "a.txt"}, {Path: "a.txt/x", From: outside}}, wantErr: []string{"two different files"}},
		{root: project, files: []File{{Path: "../outside"}}, wantErr: []string{"not a clean path"}},
		{root: project, files: []File{{Path: "none"}}, wantErr: []string{`none": no such file`}},
		{root: filepath.Join(dir, "bad"),
			wantErr: []string{`fifo" is a FIFO`, `out" is a link to "../a.env", which is a secret`, `root" is a link`, `gone" is a link`}},
	} {
		got, err := describe(t, Tree{Root: tt.root, Files: tt.files})
		if got != tt.want || (err != nil) != (tt.wantErr != nil) {
			t.Errorf("%+v: got %q, %v, want %q", tt.files, got, err, tt.want)
		}
		for _, want := range tt.wantErr {
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%+v: got %v, want %q", tt.files, err, want)
			}
		}
	}
}

func TestChangesStayLocal(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	random, contents := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	name := func() string { return fmt.Sprintf("d%d/%d", random.IntN(20), random.IntN(400)) }
	for range 4000 {
		contents[name()] = fmt.Sprint(random.Int())
	}
	packs := func() []api.Pack {
		var files []File
		for name, content := range contents {
			files = append(files, File{Path: name, Size: int64(len(content)),
				Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }})
		}
		_, groups, err := scanTree(t, Tree{Files: files})
		must(t, err)
		req, _ := listPacks(groups)
		return req.Packs
	}
	before := packs()
	if len(before) < 8 {
		t.Fatalf("got %d packs, want several groups", len(before))
	}
	for i := range 12 {
		changed := name()
		if delete(contents, changed); i%2 == 0 {
			contents[changed] = fmt.Sprint(random.Int())
		}
		after := packs()
		sent := slices.DeleteFunc(slices.Clone(after), func(p api.Pack) bool { return slices.Contains(before, p) })
		if limit := 2 + max(len(after)-len(before), 0); len(sent) > limit { // a new path may end a group
			t.Errorf("got %d new packs after a change of %s, want at most %d", len(sent), changed, limit)
		}
		before = after
	}
}

func TestPacksOfLargerFilesAreStable(t *testing.T) {
	var files []section
	for i := range 500 {
		files = append(files, section{member: &member{Entry: pack.Entry{Path: fmt.Sprint(i)}}, size: 1 << 20})
	}
	before := appendPacks(nil, files)
	for i := range files {
		var sent int
		for _, p := range appendPacks(nil, slices.Delete(slices.Clone(files), i, i+1)) {
			if len(p)<<20 > sheaf.MaxPackBytes {
				t.Fatalf("got a pack of %d MiB, want at most %d bytes", len(p), sheaf.MaxPackBytes)
			}
			if !slices.ContainsFunc(before, func(other []section) bool { return slices.Equal(p, other) }) {
				sent += len(p)
			}
		}
		if sent<<20 > 3*sheaf.MaxPackBytes {
			t.Errorf("got %d MiB in new packs without file %d, want only those of its neighbors", sent, i)
		}
	}
}

func TestStatCache(t *testing.T) {
	dir := writeTree(t, map[string]string{"f": "old"})
	name := filepath.Join(dir, "f")
	cached := func() bool {
		s, _, err := scanTree(t, Tree{Root: dir})
		must(t, err)
		return s.cache.tempDir == "" // nothing was read
	}
	for deadline := time.Now().Add(time.Minute); !cached(); { // once the file is older than the resolution of its time
		if time.Now().After(deadline) {
			t.Fatal("got an unchanged file read again, want it cached")
		}
	}
	info, err := os.Stat(name)
	must(t, err, os.WriteFile(name, []byte("new"), 0o644), os.Chtimes(name, time.Time{}, info.ModTime()))
	if got, err := describe(t, Tree{Root: dir}); got != "f=new" {
		t.Errorf("got %q, %v after a change that kept size and time, want f=new", got, err)
	}
}

func TestFileThatChangesIsReported(t *testing.T) {
	dir := writeTree(t, map[string]string{"b": "log"})
	var reads atomic.Int32
	// The file a is read after b was listed, and before b is read.
	appendToLog := func() (io.ReadCloser, error) {
		err := os.WriteFile(filepath.Join(dir, "b"), bytes.Repeat([]byte("log"), 1+int(reads.Add(1))), 0o644)
		return io.NopCloser(strings.NewReader("a")), err
	}
	_, err := Send(t.Context(), nil, Tree{Root: dir, Files: []File{{Path: "a", Size: 1, Open: appendToLog}, {Path: "b"}}}, nil)
	if !strings.Contains(fmt.Sprint(err), `b" changed while it was read`) || reads.Load() != maxReads {
		t.Errorf("got %v after %d reads, want b named after %d", err, reads.Load(), maxReads)
	}
}

package stage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
)

var storedTime = time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)

// fakeStore has one file, both in the store and in the cache.
type fakeStore struct {
	fakeFetcher
	stored, cached string
	content        []byte
}

func newFakeStore(t *testing.T, size int) *fakeStore {
	dir := t.TempDir()
	s := &fakeStore{stored: dir + "/attempt/file", cached: dir + "/cached", content: bytes.Repeat([]byte("x"), size)}
	if err := errors.Join(os.Mkdir(dir+"/attempt", 0o755), os.WriteFile(s.stored, s.content, 0o600),
		os.WriteFile(s.cached, s.content, 0o644)); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *fakeStore) Fetch(ctx context.Context, rel, identity string) (string, func(), error) {
	_, release, err := s.fakeFetcher.Fetch(ctx, rel, identity)
	return s.cached, release, err
}

func (s *fakeStore) OpenStored(context.Context, string, string) *intact.File {
	f, err := os.Open(s.stored)
	if err != nil {
		return nil
	}
	sum := sha256.Sum256(s.content)
	return &intact.File{File: f, Size: int64(len(s.content)), SHA256: hex.EncodeToString(sum[:]), Mode: 0o644, Modified: storedTime}
}

func (s *fakeStore) stage(t *testing.T, stager Stager) (*Tree, error) {
	atom := sheaf.Atom{Path: "/in/d/file", Input: "in", Identity: "etag:1"}
	twice := sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{atom}}, {Atoms: []sheaf.Atom{atom}}}}
	tree, err := stager.Stage(t.Context(), t.TempDir(), twice, []Input{{Name: "in", Mount: "/in", Source: s}})
	t.Cleanup(tree.Close)
	return tree, err
}

// sharesBlocks reports whether temporary files can be reflinked, and so are never mounted.
func (s *fakeStore) sharesBlocks(t *testing.T) bool {
	dst, err := os.Create(filepath.Join(t.TempDir(), "clone"))
	if err != nil {
		t.Fatal(err)
	}
	defer dst.Close()
	f := s.OpenStored(t.Context(), "", "")
	defer f.Close()
	return canClone(f, dst)
}

func TestStoredFiles(t *testing.T) {
	for name, c := range map[string]struct {
		size            int
		bindFrom        int64
		mounts, fetches bool
	}{
		"small":          {size: 10, bindFrom: intact.LargeSize},
		"large":          {size: intact.LargeSize, bindFrom: intact.LargeSize, mounts: true},
		"without mounts": {size: intact.LargeSize, fetches: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFakeStore(t, c.size)
			if s.sharesBlocks(t) {
				c.mounts, c.fetches = false, false
			}
			stager := Stager{Links: true, BindFrom: c.bindFrom}
			tree, err := s.stage(t, stager)
			if err != nil {
				t.Fatal(err)
			}
			m, seen := tree.Mounts[0], tree.Mounts[0].Host+"/d/file"
			if len(m.Files) > 0 {
				seen = m.Files[0].Host
			}
			if c.mounts != (len(m.Files) == 1) || c.fetches != (len(s.fetched) > 0) || s.used != 0 {
				t.Errorf("got the mounts %v and the fetches %q, want mounts = %t and fetches = %t", m.Files, s.fetched, c.mounts, c.fetches)
			}
			content, _ := os.ReadFile(seen)
			info, _ := os.Stat(seen)
			if !bytes.Equal(content, s.content) || !c.fetches && (info.Mode() != 0o644 || !info.ModTime().Equal(storedTime)) {
				t.Errorf("got %d bytes with %+v, want the file with its mode and time", len(content), info)
			}
			if info, _ := os.Stat(s.stored); inode.Of(info).Links != 1 {
				t.Error("got a link to the stored file, want none")
			}
			if err := os.WriteFile(s.stored, bytes.Repeat([]byte("y"), c.size), 0); err != nil {
				t.Fatal(err)
			}
			if _, err := s.stage(t, stager); !c.fetches && !errors.Is(err, intact.ErrCorrupt) {
				t.Errorf("got %v for a damaged file, want %v", err, intact.ErrCorrupt)
			}
		})
	}
}

// TestLostStoredFile: the driver mounts a file by its name, after staging.
func TestLostStoredFile(t *testing.T) {
	move := func(s *fakeStore) error { return os.Rename(filepath.Dir(s.stored), filepath.Dir(s.stored)+".placed") }
	for name, c := range map[string]struct {
		change                   func(*fakeStore) error
		afterSuccess, afterError bool
	}{
		"untouched":            {func(*fakeStore) error { return nil }, false, false},
		"its run is deleted":   {func(s *fakeStore) error { return os.RemoveAll(filepath.Dir(s.stored)) }, true, true},
		"its output has moved": {move, false, true},
		"written as it was": {func(s *fakeStore) error {
			return errors.Join(os.WriteFile(s.stored, s.content, 0), os.Chtimes(s.stored, storedTime, storedTime))
		}, true, true},
		"another has its name": {func(s *fakeStore) error {
			return errors.Join(move(s), os.Mkdir(filepath.Dir(s.stored), 0o755), os.Link(s.cached, s.stored))
		}, true, true},
	} {
		s := newFakeStore(t, intact.LargeSize)
		isMounted := !s.sharesBlocks(t)
		tree, err := s.stage(t, Stager{BindFrom: intact.LargeSize})
		if err := errors.Join(err, c.change(s)); err != nil {
			t.Fatal(err)
		}
		a, b := tree.LostStoredFile(false), tree.LostStoredFile(true)
		if a != (isMounted && c.afterSuccess) || b != (isMounted && c.afterError) {
			t.Errorf("%s: got %t after a success and %t after a failure, want %t and %t", name, a, b, c.afterSuccess, c.afterError)
		}
	}
}

// TestHeldFilesAreLimited: each tree had a limit, but eight of them together used up the descriptors of the process.
func TestHeldFilesAreLimited(t *testing.T) {
	s, stager := newFakeStore(t, intact.LargeSize), Stager{BindFrom: intact.LargeSize}
	heldFiles.Add(maxHeld())
	tree, err := s.stage(t, stager)
	heldFiles.Add(-maxHeld())
	if err != nil || len(tree.stored) > 0 {
		t.Fatalf("got %+v and %v, want a file that needs no descriptor", tree, err)
	}
	if tree, err = s.stage(t, stager); err != nil {
		t.Fatal(err)
	}
	tree.Close()
	if tree.Close(); heldFiles.Load() != 0 {
		t.Errorf("got %d held files, want none", heldFiles.Load())
	}
}

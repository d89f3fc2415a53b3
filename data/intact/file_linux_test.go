package intact

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

var committed = time.Date(2020, 1, 2, 3, 4, 5, 6, time.UTC)

// fixture is a large file whose digest is known.
type fixture struct {
	t       *testing.T
	path    string
	content []byte
}

func newFixture(t *testing.T, mode os.FileMode) fixture {
	s := fixture{t, filepath.Join(t.TempDir(), "file"), bytes.Repeat([]byte("12345678"), LargeSize/8)}
	s.check(errors.Join(os.WriteFile(s.path, s.content, 0o600), os.Chmod(s.path, mode), os.Chtimes(s.path, committed, committed)))
	return s
}

func (s fixture) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s fixture) open() *File {
	f, err := os.Open(s.path)
	s.check(err)
	sum := sha256.Sum256(s.content)
	file := &File{File: f, Size: int64(len(s.content)), SHA256: hex.EncodeToString(sum[:]), Mode: 0o644, Modified: committed}
	s.t.Cleanup(func() { _ = file.Close() })
	return file
}

func (s fixture) verified() *File {
	f := s.open()
	s.check(f.Verify(s.t.Context()))
	return f
}

// write replaces the first byte, and keeps the time.
func (s fixture) write(b byte) {
	f, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	s.check(err)
	_, err = f.Write([]byte{b})
	s.check(errors.Join(err, f.Close(), os.Chtimes(s.path, committed, committed)))
}

func (s fixture) copy() ([]byte, error) {
	dst, err := os.Create(filepath.Join(s.t.TempDir(), "copy"))
	s.check(err)
	defer dst.Close()
	if err := s.open().CopyTo(s.t.Context(), dst); err != nil {
		return nil, err
	}
	return os.ReadFile(dst.Name())
}

func TestTrustEndsWithAnyEdit(t *testing.T) {
	s := newFixture(t, 0o644)
	if s.open().findKey() {
		t.Error("got trust in a file that nobody has read, want none")
	}
	first := s.verified()
	if !first.IsTrusted() || !s.open().findKey() {
		t.Error("got no trust in a verified file, want it for all its users")
	}
	s.write('x')
	if err := s.open().Verify(t.Context()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v for an edit that keeps size and time, want %v", err, ErrCorrupt)
	}
	if _, err := s.copy(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v for its copy, want %v", err, ErrCorrupt)
	}
	if s.write('1'); !s.verified().IsTrusted() || first.IsTrusted() {
		t.Error("after an edit that was undone: want trust only for a new user")
	}
}

func TestCopies(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"unknown": func(*fixture) {},
		"trusted": func(s *fixture) { s.verified() },
		"empty":   func(s *fixture) { s.content = nil; s.check(os.Truncate(s.path, 0)) },
		"with a hole at its end": func(s *fixture) {
			s.content = append(s.content, make([]byte, LargeSize)...)
			s.check(os.Truncate(s.path, 2*LargeSize))
			s.verified()
		},
	} {
		s := newFixture(t, 0o644)
		change(&s)
		if got, err := s.copy(); err != nil || !bytes.Equal(got, s.content) {
			t.Errorf("%s: got %d bytes and %v, want the %d of the file", name, len(got), err, len(s.content))
		}
	}
}

func TestAttributesOfSharedFilesStay(t *testing.T) {
	for name, c := range map[string]struct {
		share func(fixture)
		want  os.FileMode
	}{
		"alone":  {func(fixture) {}, 0o644},
		"linked": {func(s fixture) { s.check(os.Link(s.path, s.path+".link")) }, 0o664},
		"mounted": {func(s fixture) {
			f := s.verified()
			if f.Mode = 0o664; !f.Mount(t.Context()) {
				t.Error("got no mount of a file with the right attributes, want one")
			}
		}, 0o664},
	} {
		s := newFixture(t, 0o664)
		c.share(s)
		f := s.verified()
		isMounted := f.Mount(t.Context())
		info, err := os.Stat(s.path)
		if s.check(err); info.Mode() != c.want || isMounted != (c.want == 0o644) || !f.IsTrusted() {
			t.Errorf("%s: got the mode %v, a mount = %t and trust = %t, want %v", name, info.Mode(), isMounted, f.IsTrusted(), c.want)
		}
	}
}

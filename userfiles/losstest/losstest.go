// Package losstest is the conformance suite for code that delivers files into a directory of the user: it must lose no file.
//
// The suite does not prescribe how. A writer may leave the user's file in place, move it aside, or reject the delivery. Afterwards, all
// that the user has written must still be the content of some file below the directory.
package losstest

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Files has contents by their paths, which are relative to [Writer.Dir].
type Files map[string]string

// Writer adapts the code under test. Each call of its functions stands for one command of the user.
type Writer struct {
	// Dir is where delivered files appear: the user's directory, or one below it.
	Dir string
	// Deliver delivers the files of a run. It returns an error if it has rejected any of them.
	Deliver func(Files) error
	// Fail is Deliver for a run whose files turn out to be invalid or incomplete.
	Fail func(Files)
	// Interrupt is Deliver for a command that stops when about half of the bytes have arrived.
	Interrupt func(Files)
	// FollowsDirLinks is set if the manual says that a link to a directory stands for that directory.
	FollowsDirLinks bool
	// CarriesModes is set if a file arrives with the mode that its task or host has given it.
	CarriesModes bool
}

// Run runs the suite. newWriter returns a writer for an empty directory. The cases run in turn, so it may call t.Chdir.
func Run(t *testing.T, newWriter func(t *testing.T, dir string) Writer) {
	for _, c := range slices.Concat(cases, systemCases) {
		t.Run(c.name, func(t *testing.T) {
			s := &scenario{t: t, root: t.TempDir(), outside: t.TempDir(), owned: map[string]string{}}
			s.writer = newWriter(t, s.root)
			c.run(s)
		})
	}
}

// scenario is the state of one case.
type scenario struct {
	t       *testing.T
	writer  Writer
	root    string            // the user's directory
	outside string            // another directory, to which only links lead
	owned   map[string]string // by each content that the user has written, its first path
}

func (s *scenario) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scenario) path(name string) string { return filepath.Join(s.writer.Dir, name) }

// write has the user write a file. Its content must be unique in the case.
func (s *scenario) write(name, content string) { s.writePath(s.path(name), content) }

func (s *scenario) writePath(path, content string) {
	if overwritten, err := os.ReadFile(path); err == nil { // the user's own doing is no loss
		delete(s.owned, string(overwritten))
	}
	s.check(os.MkdirAll(filepath.Dir(path), 0o777))
	s.check(os.WriteFile(path, []byte(content), 0o666))
	s.owned[content] = path
}

// remove has the user remove delivered files.
func (s *scenario) remove(name string) { s.check(os.RemoveAll(s.path(name))) }

// link has the user create a link to a path in the outside directory.
func (s *scenario) link(name, target string) {
	s.check(os.MkdirAll(filepath.Dir(s.path(name)), 0o777))
	s.check(os.Symlink(filepath.Join(s.outside, target), s.path(name)))
}

// deliver delivers files that nothing obstructs, so they must arrive in their places.
func (s *scenario) deliver(files Files) {
	s.t.Helper()
	if err := s.writer.Deliver(files); err != nil {
		s.t.Fatalf("got %v, want a delivery", err)
	}
	s.wantInPlace(files)
	s.wantNoLoss()
}

// offer delivers files that the writer may reject. If it does not, they must arrive somewhere.
func (s *scenario) offer(files Files) {
	s.t.Helper()
	err := s.writer.Deliver(files)
	s.wantNoLoss()
	if err != nil {
		s.t.Logf("rejected: %v", err)
		return
	}
	found := s.contents()
	for name, content := range files {
		if !slices.Contains(found, content) {
			s.t.Errorf("got no error and no file with the content of %s, want one of them", name)
		}
	}
}

func (s *scenario) wantInPlace(files Files) {
	s.t.Helper()
	for name, want := range files {
		if got, err := os.ReadFile(s.path(name)); string(got) != want {
			s.t.Errorf("%s: got %d bytes %.30q (%v), want %d bytes %.30q", name, len(got), got, err, len(want), want)
		}
	}
}

func (s *scenario) wantNoLoss() {
	s.t.Helper()
	found := s.contents()
	for content, path := range s.owned {
		if !slices.Contains(found, content) {
			s.t.Errorf("got the files %.60q, want one with %q, which the user wrote to %s", s.read(s.root), content, path)
		}
	}
}

// wantPairs checks that each database of a name has the journal that belongs to its content, and no other. Versions that were to be
// delivered may be missing.
func (s *scenario) wantPairs(base string, journals Files) {
	s.t.Helper()
	files := s.read(s.root)
	for name, content := range files {
		if got := files[name+"-wal"]; filepath.Base(name) == base && got != journals[content] {
			s.t.Errorf("%s: got %q with the journal %q, want %q", name, content, got, journals[content])
		}
	}
}

func (s *scenario) wantNothingKept() {
	s.t.Helper()
	if kept, _ := filepath.Glob(filepath.Join(s.root, workdir.KeptPrefix+"*")); kept != nil {
		s.t.Errorf("got %q among %.60q, want nothing kept", kept, s.read(s.root))
	}
}

func (s *scenario) wantOutside(want Files) {
	s.t.Helper()
	if got := s.read(s.outside); !maps.Equal(got, want) {
		s.t.Errorf("behind the link: got %q, want %q", got, want)
	}
}

// contents returns the contents of all files that the user can find.
func (s *scenario) contents() []string {
	return slices.AppendSeq(slices.Collect(maps.Values(s.read(s.root))), maps.Values(s.read(s.outside)))
}

// read returns the regular files below a directory. It follows no link.
func (s *scenario) read(dir string) Files {
	files := Files{}
	s.check(fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(content)
		return err
	}))
	return files
}

// largeRepeats makes a file of megabytes, which exceeds the writers' buffers: a part of it is on disk before the rest arrives.
const largeRepeats = 1 << 19

func large(word string) string { return strings.Repeat(word, largeRepeats) }

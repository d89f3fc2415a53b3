package losstest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// systemCases need leases, modes and a second file system.
var systemCases = []lossCase{
	{"open file", func(s *scenario) {
		s.deliver(Files{"d/log": "first"})
		f, err := os.OpenFile(s.path("d/log"), os.O_WRONLY|os.O_APPEND, 0)
		s.check(err)
		s.offer(Files{"d/log": "second"})
		_, err = f.WriteString(" and my line")
		s.check(errors.Join(err, f.Close()))
		s.owned["first and my line"] = f.Name()
		s.wantNoLoss()
	}},
	{"private file", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		s.check(os.Chmod(s.path("a"), 0o600))
		s.offer(Files{"a": "second"})
		if s.wantPrivate("first"); !s.writer.CarriesModes {
			s.wantPrivate("second")
		}
	}},
	{"edited file in a private directory", func(s *scenario) {
		s.deliver(Files{"d/e/a": "first"})
		s.write("d/e/a", "my edit")
		s.check(os.Chmod(s.path("d"), 0o700))
		s.offer(Files{"d/e/a": "second"})
		s.wantPrivate("my edit")
		s.wantPrivate("second")
	}},
	{"edited file in a read-only directory", func(s *scenario) {
		s.deliver(Files{"d/a": "first"})
		s.write("d/a", "my edit")
		s.check(os.Chmod(s.path("d"), 0o555))
		defer func() { s.check(os.Chmod(s.path("d"), 0o755)) }()
		s.offer(Files{"d/a": "second"})
	}},
	{"files on another file system", func(s *scenario) {
		other, err := os.MkdirTemp("/dev/shm", "sheaf-test-")
		s.check(err)
		defer func() { s.check(os.RemoveAll(other)) }()
		s.outside = other
		s.writePath(filepath.Join(other, "a"), "my file there")
		s.writePath(filepath.Join(other, "a.db"), database("mine"))
		s.writePath(filepath.Join(other, "a.db-wal"), "my rows")
		s.link("dir", ".")
		s.offer(Files{"dir/a": "first", "dir/a.db": database("first")})
		s.wantPairs("a.db", Files{database("mine"): "my rows"})
	}},
}

// wantPrivate checks that other users can read no file with a content.
func (s *scenario) wantPrivate(content string) {
	s.t.Helper()
	for name, got := range s.read(s.root) {
		isOpen := got == content
		for needed := fs.FileMode(0o044); isOpen && name != "."; name, needed = filepath.Dir(name), 0o011 {
			info, err := os.Stat(filepath.Join(s.root, name))
			s.check(err)
			isOpen = info.Mode()&needed != 0
		}
		if isOpen {
			s.t.Errorf("got %q in a file that others can read, want it private", content)
		}
	}
}

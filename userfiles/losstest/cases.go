package losstest

import (
	"os"
	"path/filepath"
)

type lossCase struct {
	name string
	run  func(*scenario)
}

var cases = []lossCase{
	{"unrelated files", func(s *scenario) {
		mine := Files{"notes": "my notes", ".hidden": "my settings", "dir/notes": "my notes among outputs", "own/notes": "my directory"}
		for name, content := range mine {
			s.write(name, content)
		}
		s.deliver(Files{"a": "first", "dir/b": "first b"})
		s.deliver(Files{"a": "second"})
		s.wantInPlace(mine)
	}},
	{"edited file", func(s *scenario) {
		s.deliver(Files{"dir/a": "first"})
		s.write("dir/a", "my edit")
		s.offer(Files{"dir/a": "second"})
	}},
	{"edited file that is delivered unchanged", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		s.write("a", "my edit")
		s.offer(Files{"a": "first"})
	}},
	{"edited file that is no longer delivered", func(s *scenario) {
		s.deliver(Files{"dir/a": "first"})
		s.write("dir/a", "my edit")
		s.deliver(Files{"b": "second"})
	}},
	{"edit that keeps size and time", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		delivered, err := os.Stat(s.path("a"))
		s.check(err)
		s.write("a.new", "FIRST")
		s.check(os.Chtimes(s.path("a.new"), delivered.ModTime(), delivered.ModTime()))
		s.check(os.Rename(s.path("a.new"), s.path("a")))
		s.offer(Files{"a": "second"})
	}},
	{"edit after each delivery", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		for _, version := range []string{"second", "the third", "yet a fourth"} {
			s.write("a", "my edit before "+version)
			s.offer(Files{"a": version})
		}
	}},
	{"file where a directory is needed", func(s *scenario) {
		s.write("dir", "my file")
		s.offer(Files{"dir/sub/a": "first"})
	}},
	{"directory where a file is needed", func(s *scenario) {
		s.write("a/sub/notes", "my notes")
		s.offer(Files{"a": "first"})
	}},
	{"edited file becomes a directory", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		s.write("a", "my edit")
		s.offer(Files{"a/b": "second"})
	}},
	{"directory with an added file becomes a file", func(s *scenario) {
		s.deliver(Files{"a/b": "first"})
		s.write("a/notes", "my notes")
		s.offer(Files{"a": "second"})
	}},
	{"delivered file replaced by a directory", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		s.remove("a")
		s.write("a/notes", "my notes")
		s.offer(Files{"a": "second"})
	}},
	{"link to a file", func(s *scenario) {
		s.writePath(filepath.Join(s.outside, "target"), "my target")
		s.link("a", "target")
		s.offer(Files{"a": "first"})
		s.wantOutside(Files{"target": "my target"})
	}},
	{"dangling link", func(s *scenario) {
		s.link("a", "missing")
		s.offer(Files{"a": "first"})
		s.wantOutside(Files{})
	}},
	{"link to a directory", func(s *scenario) {
		s.writePath(filepath.Join(s.outside, "a"), "my file behind the link")
		s.link("dir", ".")
		s.offer(Files{"dir/a": "first", "dir/b": "first b"})
		if !s.writer.FollowsDirLinks {
			s.wantOutside(Files{"a": "my file behind the link"})
		}
	}},
	{"hard link to a delivered file", func(s *scenario) {
		s.deliver(Files{"a": "first"})
		s.check(os.Link(s.path("a"), s.path("saved")))
		s.offer(Files{"a": "second"})
		s.wantInPlace(Files{"saved": "first"})
	}},
	{"database with the journal of a killed writer", func(s *scenario) {
		s.deliver(Files{"d/a.db": database("first")})
		s.write("d/a.db-wal", "my rows")
		s.offer(Files{"d/a.db": database("second")})
		s.wantPairs("a.db", Files{database("first"): "my rows"})
	}},
	{"journal of a deleted database", func(s *scenario) {
		s.write("a.db-wal", "my rows")
		s.offer(Files{"a.db": database("first")})
		s.wantPairs("a.db", Files{})
	}},
	{"database that is delivered with its journal", func(s *scenario) {
		s.deliver(Files{"a.db": database("first"), "a.db-wal": "first rows"})
		s.deliver(Files{"a.db": database("second"), "a.db-wal": "second rows"})
		s.wantPairs("a.db", Files{database("second"): "second rows"})
		s.wantNothingKept()
		s.write("a.db-wal", "my rows")
		s.offer(Files{"a.db": database("third"), "a.db-wal": "third rows"})
		s.wantPairs("a.db", Files{database("second"): "my rows", database("third"): "third rows"})
	}},
	{"names like those of a database", func(s *scenario) {
		s.deliver(Files{"trip": "first"})
		s.write("trip-journal", "my diary")
		s.offer(Files{"trip": "second"})
		s.wantInPlace(Files{"trip-journal": "my diary"})
	}},
	{"undisturbed repetition", func(s *scenario) {
		s.deliver(Files{"d/a": "first"})
		s.deliver(Files{"d/a": "second"})
		s.wantNothingKept()
	}},
	{"failed delivery", func(s *scenario) { keepsOldContent(s, s.writer.Fail) }},
	{"interrupted delivery", func(s *scenario) { keepsOldContent(s, s.writer.Interrupt) }},
	{"edit after an interrupted delivery", func(s *scenario) {
		s.deliver(Files{"a": large("first")})
		next := Files{"a": large("second")}
		s.writer.Interrupt(next)
		s.write("a", "my edit")
		s.offer(next)
	}},
}

// keepsOldContent checks that a delivery which does not finish replaces nothing, and that the next one does.
func keepsOldContent(s *scenario, deliverPartly func(Files)) {
	old, next := Files{"a": large("first")}, Files{"a": large("second")}
	s.deliver(old)
	s.write("notes", "my notes")
	deliverPartly(next)
	s.wantInPlace(old)
	s.wantNoLoss()
	s.deliver(next)
}

func database(content string) string { return "SQLite format 3\x00" + content }

package journal

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestLinksToDirectories(t *testing.T) {
	for _, dir := range []string{"ref", "d1"} {
		t.Run(dir, func(t *testing.T) {
			f := newFixture(t, "true")
			f.glob, f.code.With = "d?", []string{"ref"}
			for _, name := range []string{"ref/x", "d1/x", "../v1/x", "../v2/x", "../large/x"} {
				f.write(name, name)
			}
			link := f.relink
			link("../../v1", dir+"/data")
			link("/", dir+"/root")
			link("..", dir+"/up")
			link("../v2", "../v1/next")
			link("../v1", "../v2/next")
			f.run(All, nil)
			f.write("a.txt", "above")
			f.wantResume("", "")
			for _, name := range []string{"../v1/x", "../v2/x"} {
				f.write(name, "changed "+name)
				f.wantResume("d1 ", "")
			}
			link("../../v2", dir+"/data")
			f.wantResume("d1 ", "")
			for i := range maxListed {
				f.check(os.Link("../large/x", fmt.Sprint("../large/", i)))
			}
			link("../../large", dir+"/data")
			f.wantResume("d1 ", "")
			f.wantResume("", `too many files; use -with if tasks read them: "`+dir+`/data"`)
		})
	}
}

func TestFileRewrittenByAnEarlierCommand(t *testing.T) {
	f := newFixture(t, "{}")
	f.lines = []string{"gzip a.txt", "zcat a.gz"}
	gzip := func(line string) {
		if line == f.lines[0] {
			f.write("a.gz", fmt.Sprint(fileSize("a.txt")))
		}
	}
	f.run(All, gzip)
	f.write("a.txt", "longer")
	if f.run(Resume, gzip); !strings.Contains(f.messages, `once more to repeat those: "a.gz"`) {
		t.Errorf("got %q, want a warning about a.gz", f.messages)
	}
	f.wantResume("zcat a.gz ", "")
	f.wantResume("", "")
}

// TestEditedListOfCommands: whatever changes among the commands that write a file, the finished ones that name it are in doubt.
func TestEditedListOfCommands(t *testing.T) {
	for list, want := range map[string]bool{
		"make s;edit s;read s":                  false,
		"make s;edit s;read s;edit s more":      false,
		"make s;edit s;read a.txt;read s":       false,
		"make s;edit s;edit s more;read s":      true,
		"make s;edit s other;read s":            true,
		"make s;read s":                         true,
		"make s;read s;edit s":                  true,
		"make s;edit s;read s;make t;read s t ": false,
	} {
		f := newFixture(t, "{}")
		task := func(line string) {
			if words := strings.Fields(line); words[0] != "read" {
				f.write(words[1], line)
			}
		}
		f.lines = []string{"make s", "edit s", "read s"}
		f.run(All, task)
		f.lines = strings.Split(list, ";")
		for range 2 {
			if f.run(Resume, task); strings.Contains(f.messages, `if those write them, run without -resume: "s"`) != want {
				t.Errorf("%s: got %q, want a warning: %v", list, f.messages, want)
			}
		}
	}
}

func TestWriteAheadLog(t *testing.T) {
	f := newFixture(t, "true")
	f.write("a.txt", strings.Repeat("x", sqlitePage))
	f.run(All, nil)
	f.write("a.txt-wal", "")
	f.wantResume("", "")
	f.write("a.txt-wal", "row")
	f.wantResume("a.txt ", "")
}

func TestDecoratedFileNames(t *testing.T) {
	for _, word := range []string{"../logo.png[4x4]", "png:../logo.png", "png:../logo.png[0]"} {
		f := newFixture(t, "convert", word)
		f.write("../logo.png", "1")
		f.run(All, nil)
		f.write("../logo.png", "2")
		f.wantResume(both, `logo.png" was modified`)
	}
}

func TestNoAdviceToCompareAnAppendedFile(t *testing.T) {
	f := newFixture(t, "cat {} >> all")
	f.write("all", "head")
	f.run(All, func(string) { f.write("all", "head and rows") })
	f.write("all", "head")
	if f.wantResume("", "deleted or shorter"); strings.Contains(f.messages, "add -with") {
		t.Errorf("got %q, want no advice to use -with", f.messages)
	}
}

// relink creates or repoints a link.
func (f *fixture) relink(target, name string) {
	f.check(os.RemoveAll(name))
	f.check(os.Symlink(target, name))
}

// TestLinkToAnIdenticalCopy: realpath, and the files beside the target, differ.
func TestLinkToAnIdenticalCopy(t *testing.T) {
	for name, c := range map[string]struct{ glob, link, target, want string }{
		"item":              {"*.txt", "c.txt", "../%s/f", "c.txt "},
		"named file":        {"*.txt", "ref", "../%s/f", both},
		"derived file":      {"", "side", "../%s/f", "a.txt side "},
		"directory item":    {"e?", "e1", "../%s", "e1 "},
		"in a directory":    {"d?", "d1/f", "../../%s/f", "d1 "},
		"link behind links": {"*.lnk", "../current", "%s", "c.lnk "},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "cat", "ref")
			if f.glob = c.glob; c.glob == "" {
				f.lines = []string{"a.txt side"}
			}
			f.write("d1/x", "")
			for _, copied := range []string{"../v1/f", "../v2/f"} {
				f.write(copied, "same")
				f.check(os.Chtimes(copied, time.Unix(1, 0), time.Unix(1, 0)))
			}
			f.relink("../current/f", "c.lnk")
			f.relink(fmt.Sprintf(c.target, "v1"), c.link)
			f.run(All, nil)
			f.relink(fmt.Sprintf(c.target, "v1"), c.link)
			f.wantResume("", "")
			f.relink(fmt.Sprintf(c.target, "v2"), c.link)
			f.wantResume(c.want, "")
			f.wantResume("", "")
		})
	}
}

func TestWriteAheadLogBehindALink(t *testing.T) {
	for link, want := range map[string]string{"item": "item ", "named": "item a.txt derived ", "derived": "a.txt derived "} {
		t.Run(link, func(t *testing.T) {
			f := newFixture(t, "sqlite3", "named")
			f.lines = []string{"item", "a.txt derived"}
			f.write("../x.db", strings.Repeat("x", sqlitePage))
			f.relink("../x.db", link)
			f.run(All, nil)
			f.write("../x.db-wal", "")
			f.wantResume("", "")
			f.write("../x.db-wal", "row")
			f.wantResume(want, "")
		})
	}
}

// TestTargetIsNoOtherFile: a note said that the file behind a link was not compared, although its item ran again.
func TestTargetIsNoOtherFile(t *testing.T) {
	f := newFixture(t, "true")
	f.glob = "d?"
	for _, name := range []string{"target", "behind/x", "d1/x", "d2/x"} {
		f.write(name, "1")
	}
	f.relink("../target", "d1/file")
	f.relink("../behind", "d1/dir")
	f.run(All, nil)
	f.write("target", "22")
	f.write("behind/x", "22")
	for _, want := range []string{"d1 ", ""} {
		if f.wantResume(want, ""); strings.Contains(f.messages, "other file") {
			t.Errorf("got %q, want no note about other files", f.messages)
		}
	}
}

// TestInputAddedDuringARun: it was taken for an output without a word, and never compared afterwards.
func TestInputAddedDuringARun(t *testing.T) {
	for _, c := range []struct {
		command, added string
		isInput        bool
	}{
		{"cat conf/*.cfg", "conf/y.cfg", true},
		{"cat conf/*.ini", "conf/a.ini", true},
		{"cat conf/*.py", "conf/y.py", true},
		{"tool conf", "conf/y.cfg", true},
		{"tool conf/", "conf/a.cfg", false},
		{"tool conf", "conf/y.out", false},
	} {
		t.Run(c.command+" "+c.added, func(t *testing.T) {
			f := newFixture(t, c.command)
			f.write("conf/x.cfg", "x")
			f.run(All, func(string) { f.write(c.added, "y") })
			if f.wantResume("", ""); strings.Contains(f.messages, `run without -resume: "`+c.added) != c.isInput {
				t.Errorf("got %q, want the file named: %t", f.messages, c.isInput)
			}
			if f.write(c.added, "z"); c.isInput {
				f.wantResume(both, "was modified")
			}
			f.wantResume("", "")
		})
	}
}

// TestEditedSettingsAreNoResults: a warning advised resetting a configuration that the user had edited during the run.
func TestEditedSettingsAreNoResults(t *testing.T) {
	for name, warns := range map[string]bool{"cfg.json": false, "x.db": true} {
		f := newFixture(t, "tool", name)
		f.write(name, "old")
		f.run(All, func(string) { f.write(name, "newer") })
		f.write("b.txt", "changed")
		f.run(Resume, func(string) {
			if warns {
				f.write(name, "tasks add to it")
			}
		})
		if !strings.Contains(f.messages, "ignoring changes") || strings.Contains(f.messages, "results twice") != warns {
			t.Errorf("%s: got %q, want a warning: %t", name, f.messages, warns)
		}
	}
}

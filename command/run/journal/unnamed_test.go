package journal

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLinksToDirectories(t *testing.T) {
	for _, dir := range []string{"ref", "d1"} {
		t.Run(dir, func(t *testing.T) {
			f := newFixture(t, "true")
			f.glob, f.code.With = "d?", []string{"ref"}
			for _, name := range []string{"ref/x", "d1/x", "../v1/x", "../v2/x", "../large/x"} {
				f.write(name, name)
			}
			link := func(target, name string) {
				f.check(os.RemoveAll(name))
				f.check(os.Symlink(target, name))
			}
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

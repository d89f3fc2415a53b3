package command

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// TestCommandsKeepTheUsersFiles guards against commands that replaced the user's files, erased a result, or read their own.
func TestCommandsKeepTheUsersFiles(t *testing.T) {
	startDev(t)
	dir := treetest.Write(t,
		map[string]string{"mine/results.csv": "x\n1\n", "mine/notes": "mine", "p/data/a.txt": "1", "own/manifest.json": "{}"})
	t.Chdir(dir)

	wantExit(t, exit.Usage, "would replace", "job", "run", "-id", "never", "-rows", "mine/results.csv", "-o", "mine", "--", "true")
	wantExit(t, exit.Usage, "never", "job", "status", "never")
	wantContent(t, "mine/results.csv", "x\n1\n")

	image := writeFile(t, "image.hcl", `job "image" {
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "truncate -s 8M disk.img; echo x >> disk.img; echo precious > a"]
    }
    resources { disk = "2MiB" }
  }
}`)
	wantExit(t, exit.OK, "", "job", "run", "-id", "good", "-sweep", "x=1", "-collect", "-o", "r", image)
	if info, err := os.Stat("r/outputs/files/disk.img"); err != nil || info.Size() != 8<<20+2 ||
		info.Sys().(*syscall.Stat_t).Blocks > 2048 {
		t.Errorf("got %+v, %v; want a sparse file of 8 MiB", info, err)
	}
	wantExit(t, exit.Usage, "would replace", "job", "results", "good", "-o", "own")
	wantExit(t, exit.Usage, "would replace", "job", "results", "good", "-failed", "-o", "own")
	writeFile(t, "r/results.csv", "annotated")
	wantExit(t, exit.OK, "r/.sheaf-kept-files/", "job", "results", "good", "-o", "r")
	kept, _ := filepath.Glob("r/.sheaf-kept-files/*/results.csv")
	wantContent(t, strings.Join(kept, " "), "annotated")
	wantExit(t, exit.RunFailed, "the earlier one of good is kept", "job", "run", "-retries", "0", "-collect", "-o", "r", "--", "false")
	wantContent(t, "r/.sheaf-previous/outputs/files/a", "precious\n")
	if _, err := os.Stat("r/results.csv"); err == nil {
		t.Error("got the table of the earlier run, want none")
	}

	inside := func(split ...string) []string {
		return append(append([]string{"job", "run", "-input", "./p:/in", "-collect", "-o", "p/r"}, split...), "--", "touch", "out.txt")
	}
	wantExit(t, exit.OK, "", inside("-glob", "/**/*.txt")...)
	wantExit(t, exit.Usage, "would read its earlier result", inside("-glob", "/**/*.txt")...)
	wantExit(t, exit.Usage, "would read its own result", inside("-glob", "/*/")...)
	wantExit(t, exit.OK, "", inside("-glob", "/data/*.txt")...)
	wantExit(t, exit.Usage, "would read its own result", inside()...)
	spec := writeFile(t, "publish.hcl", `job "p" {
  input "in" {
    source = "p"
    mount  = "/in"
  }
  task "t" {
    driver = "exec"
    config { command = "true" }
  }
  output "o" { path = "/o" }
  publish { to = "file://`+dir+`/p/published" }
}`)
	wantExit(t, exit.Usage, "tasks would read the results of earlier runs", "job", "plan", spec)
	wantExit(t, exit.OK, "", "job", "run", "-file", "p", "-o", "p/r", "--", "find", "p", "-type", "f")
	wantContent(t, "p/r/stdout", "p/data/a.txt\n")

	for _, args := range [][]string{
		{"operator", "snapshot", "save"}, {"operator", "debug", "-duration", "1s", "-o"}, {"input", "pack", "p/data", "-o"},
	} {
		wantExit(t, exit.Usage, "the file exists", append(args, "mine/notes")...)
		wantContent(t, "mine/notes", "mine")
		own := writeFile(t, filepath.Join("p/data", args[1]), "")
		wantExit(t, exit.OK, "", append(args, own)...)
		first, _ := os.ReadFile(own)
		if args[1] == "debug" { // package debugbundle tests that a bundle is recognized
			continue
		}
		wantExit(t, exit.OK, "", append(args, own)...)
		if second, _ := os.ReadFile(own); args[1] == "pack" && !bytes.Equal(first, second) {
			t.Errorf("got a CAR file of %d bytes, want the same %d as before: it must not contain itself", len(second), len(first))
		}
	}
}

// TestInputWithinResult guards against a result that deleted the input of its own run.
func TestInputWithinResult(t *testing.T) {
	startDev(t)
	t.Chdir(treetest.Write(t, map[string]string{"p/data/a.txt": "1", "p/outputs/files-of-mine/a.txt": "2"}))
	wantExit(t, exit.OK, "", "job", "run", "-collect", "-o", "p", "--", "sh", "-c", "echo precious > a.txt")
	if err := os.Symlink("p/outputs/files", "link"); err != nil {
		t.Fatal(err)
	}
	for _, input := range []string{"p/outputs/files", "p/outputs", "p/outputs/files/a.txt", "p/partitions", "p/stdout", "link"} {
		wantExit(t, exit.Usage, "would replace its own input", "job", "run", "-local", "-input", input+":/in", "-each", "-o", "p", "--",
			"wc")
		wantContent(t, "p/outputs/files/a.txt", "precious\n")
	}
	for _, input := range []string{"p/outputs/files-of-mine", "p/data"} {
		wantExit(t, exit.OK, "", "job", "run", "-input", input+":/in", "-each", "-o", "p", "--", "wc")
	}
}

// TestPartialResultOutlastsFailedRuns guards against a failed run that deleted what an earlier warning had promised to keep.
func TestPartialResultOutlastsFailedRuns(t *testing.T) {
	startDev(t)
	t.Chdir(t.TempDir())
	const partial = "[ $SHEAF_PARTITION_INDEX = 0 ] && echo precious > a"
	for _, c := range []struct{ id, script, want string }{
		{"first", "false", ""},
		{"partial", partial, "of first is kept in r/.sheaf-previous until the next run"},
		{"third", "false", "of partial is kept in r/.sheaf-previous until the next complete one"},
		{"fourth", "false", "of partial is kept in r/.sheaf-previous until the next complete one"},
	} {
		wantExit(t, exit.RunFailed, c.want, "job", "run", "-id", c.id, "-count", "2", "-retries", "0", "-collect", "-o", "r",
			"--", "sh", "-c", c.script)
	}
	wantContent(t, "r/.sheaf-previous/outputs/files/a", "precious\n")
	wantExit(t, exit.OK, "", "job", "run", "-o", "r", "--", "true")
	if _, err := os.Stat("r/.sheaf-previous"); err == nil {
		t.Error("got .sheaf-previous beside a complete result, want none")
	}
}

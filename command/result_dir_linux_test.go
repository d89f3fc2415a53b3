package command

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// wantContent fails unless a file has this content.
func wantContent(t *testing.T, file, want string) {
	t.Helper()
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s: got %q, %v; want %q", file, got, err, want)
	}
}

// wantExit runs a command line, and fails unless it ends with this code and prints this text on stderr.
func wantExit(t *testing.T, code int, text string, args ...string) {
	t.Helper()
	if got := command(t.Context(), args...); got.code != code || !strings.Contains(got.err, text) {
		t.Errorf("%q: got exit code %d and %q, want %d and %q", args, got.code, got.err, code, text)
	}
}

// TestCommandsKeepTheUsersFiles guards against commands that replaced the user's files, erased a result, or read their own.
func TestCommandsKeepTheUsersFiles(t *testing.T) {
	startDev(t)
	dir := folder(t, map[string]string{"mine/results.csv": "x\n1\n", "mine/notes": "mine", "p/data/a.txt": "1", "own/manifest.json": "{}"})
	t.Chdir(dir)

	wantExit(t, ExitUsage, "would replace", "job", "run", "-id", "never", "-rows", "mine/results.csv", "-o", "mine", "--", "true")
	wantExit(t, ExitUsage, "never", "job", "status", "never")
	wantContent(t, "mine/results.csv", "x\n1\n")

	image := write(t, "image.hcl", `job "image" {
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "truncate -s 8M disk.img; echo x >> disk.img; echo precious > a"]
    }
    resources { disk = "2MiB" }
  }
}`)
	wantExit(t, ExitDone, "", "job", "run", "-id", "good", "-sweep", "x=1", "-collect", "-o", "r", image)
	if info, err := os.Stat("r/outputs/files/disk.img"); err != nil || info.Size() != 8<<20+2 ||
		info.Sys().(*syscall.Stat_t).Blocks > 2048 {
		t.Errorf("got %+v, %v; want a sparse file of 8 MiB", info, err)
	}
	wantExit(t, ExitUsage, "would replace", "job", "results", "good", "-o", "own")
	wantExit(t, ExitUsage, "would replace", "job", "results", "good", "-failed", "-o", "own")
	write(t, "r/results.csv", "annotated")
	wantExit(t, ExitDone, "r/kept-1", "job", "results", "good", "-o", "r")
	wantContent(t, "r/kept-1/results.csv", "annotated")
	wantExit(t, ExitRunFailed, "the earlier one of good is kept", "job", "run", "-retries", "0", "-collect", "-o", "r", "--", "false")
	wantContent(t, "r/.sheaf-previous/outputs/files/a", "precious\n")
	if _, err := os.Stat("r/results.csv"); err == nil {
		t.Error("got the table of the earlier run, want none")
	}

	inside := func(split ...string) []string {
		return append(append([]string{"job", "run", "-input", "./p:/in", "-collect", "-o", "p/r"}, split...), "--", "touch", "out.txt")
	}
	wantExit(t, ExitDone, "", inside("-glob", "/**/*.txt")...)
	wantExit(t, ExitUsage, "would read its earlier result", inside("-glob", "/**/*.txt")...)
	wantExit(t, ExitUsage, "would read its earlier result", inside("-glob", "/*/")...)
	wantExit(t, ExitDone, "", inside("-glob", "/data/*.txt")...)
	wantExit(t, ExitDone, "tasks see the earlier result", inside()...)
	spec := write(t, "publish.hcl", `job "p" {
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
	wantExit(t, ExitDone, "tasks see the results of earlier runs", "job", "plan", spec)
	wantExit(t, ExitDone, "", "job", "run", "-file", "p", "-o", "p/r", "--", "find", "p", "-type", "f")
	wantContent(t, "p/r/stdout", "p/data/a.txt\n")

	for _, args := range [][]string{
		{"operator", "snapshot", "save"}, {"operator", "debug", "-duration", "1s", "-o"}, {"input", "pack", "p/data", "-o"},
	} {
		wantExit(t, ExitUsage, "the file exists", append(args, "mine/notes")...)
		wantContent(t, "mine/notes", "mine")
		own := write(t, filepath.Join("p/data", args[1]), "")
		wantExit(t, ExitDone, "", append(args, own)...)
		first, _ := os.ReadFile(own)
		if args[1] == "debug" { // a second one would take another second
			if !isBundle(first) {
				t.Error("got a bundle that is not recognized")
			}
			continue
		}
		wantExit(t, ExitDone, "", append(args, own)...)
		if second, _ := os.ReadFile(own); args[1] == "pack" && !bytes.Equal(first, second) {
			t.Errorf("got a CAR file of %d bytes, want the same %d as before: it must not contain itself", len(second), len(first))
		}
	}
}

// TestFullDiskKeepsTheFile guards against a jobspec that `agent fmt` truncated before it found the disk full.
func TestFullDiskKeepsTheFile(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4k"); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, 0)
	file, large := write(t, dir+"/job.hcl", "old content"), make([]byte, 1<<20)
	if err := rewriteFile(file, large); err == nil {
		t.Error("got no error from rewriteFile")
	}
	err := replaceFile(file, 0o644, "file", func([]byte) bool { return true }, func(f *os.File) error {
		_, err := f.Write(large)
		return err
	})
	if left, _ := os.ReadDir(dir); err == nil || len(left) != 1 {
		t.Errorf("got %v and the files %v, want an error and no temporary file", err, left)
	}
	wantContent(t, file, "old content")
	if err := rewriteFile(file, []byte("short")); err != nil {
		t.Error(err)
	}
	wantContent(t, file, "short")
}

// TestInputWithinResult guards against a result that deleted the input of its own run.
func TestInputWithinResult(t *testing.T) {
	startDev(t)
	t.Chdir(folder(t, map[string]string{"p/data/a.txt": "1", "p/outputs/files-of-mine/a.txt": "2"}))
	wantExit(t, ExitDone, "", "job", "run", "-collect", "-o", "p", "--", "sh", "-c", "echo precious > a.txt")
	if err := os.Symlink("p/outputs/files", "link"); err != nil {
		t.Fatal(err)
	}
	for _, input := range []string{"p/outputs/files", "p/outputs", "p/outputs/files/a.txt", "p/partitions", "p/stdout", "link"} {
		wantExit(t, ExitUsage, "would replace its own input", "job", "run", "-local", "-input", input+":/in", "-each", "-o", "p", "--",
			"wc")
		wantContent(t, "p/outputs/files/a.txt", "precious\n")
	}
	for _, input := range []string{"p/outputs/files-of-mine", "p/data"} {
		wantExit(t, ExitDone, "", "job", "run", "-input", input+":/in", "-each", "-o", "p", "--", "wc")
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
		wantExit(t, ExitRunFailed, c.want, "job", "run", "-id", c.id, "-count", "2", "-retries", "0", "-collect", "-o", "r",
			"--", "sh", "-c", c.script)
	}
	wantContent(t, "r/.sheaf-previous/outputs/files/a", "precious\n")
	wantExit(t, ExitDone, "", "job", "run", "-o", "r", "--", "true")
	if _, err := os.Stat("r/.sheaf-previous"); err == nil {
		t.Error("got .sheaf-previous beside a complete result, want none")
	}
}

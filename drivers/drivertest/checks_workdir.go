package drivertest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// jobFiles returns a directory with the files of a job, and their mounts in the working directory.
func jobFiles(t *testing.T) (dir string, mounts []*driverpb.Mount) {
	t.Helper()
	dir = writeTree(t, map[string]string{"words.txt": "of the job", "lib/deep/er table.json": "{}"})
	for _, name := range []string{"lib/deep/er table.json", "words.txt"} {
		if err := os.Chmod(filepath.Join(dir, name), 0o444); err != nil {
			t.Fatal(err)
		}
		mounts = append(mounts, &driverpb.Mount{Source: filepath.Join(dir, name), Target: name, ReadOnly: true})
	}
	return dir, mounts
}

// testJobFiles gives tasks the files of a job in their working directory. No task can change those of another.
func testJobFiles(t *testing.T, b *fixture) {
	dir, mounts := jobFiles(t)
	before := readTree(t, dir)
	for range 2 {
		for name, want := range map[string]string{"words.txt": "of the job", "./lib/deep/er table.json": "{}"} {
			start := b.start(t, "cat", name)
			start.Mounts = mounts
			wantOut(t, b.succeed(t, start), want)
		}
		tamper := b.start(t, "tamper", ".", "words.txt")
		tamper.Mounts = mounts
		b.succeed(t, tamper)
		if after := readTree(t, dir); fmt.Sprint(after) != fmt.Sprint(before) {
			t.Fatalf("the files are now %q, were %q", after, before)
		}
	}
	wantExit(t, b.session.Run(b.start(t, "cat", "words.txt")), 65) // it belongs to another job
}

// testWorkingDirOutput collects the files that a task leaves in its working directory.
func testWorkingDirOutput(t *testing.T, b *fixture) {
	_, mounts := jobFiles(t)
	for _, content := range []string{"one", "two"} {
		out := writeTree(t, nil)
		if err := os.Chmod(out, 0o777); err != nil {
			t.Fatal(err)
		}
		mounts := append(mounts, &driverpb.Mount{Source: out, Target: "."})
		write := b.start(t, "write", "made/by/it", content)
		write.Mounts = mounts
		b.succeed(t, write)
		if data, err := os.ReadFile(filepath.Join(out, "made/by/it")); err != nil || string(data) != content {
			t.Errorf("the working directory has %q, %v, want %q", data, err, content)
		}
		read := b.start(t, "cat", "words.txt")
		read.Mounts = append(slices.Clip(mounts[:len(mounts)-1]), &driverpb.Mount{Source: writeTree(t, nil), Target: "."})
		wantOut(t, b.succeed(t, read), "of the job")
	}
}

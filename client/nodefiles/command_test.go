package nodefiles

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// newTask returns a task whose PATH is bin in dir. DIR in its command line stands for dir.
func newTask(dir string, line ...string) Task {
	var argv []any
	for _, word := range line {
		argv = append(argv, strings.ReplaceAll(word, "DIR", dir))
	}
	return Task{Task: &sheaf.Task{Driver: "exec", Config: map[string]any{"command": argv[0], "args": argv[1:]},
		Env: map[string]string{"PATH": dir + "/bin"}}}
}

// write writes a file, which is executable if it begins with #!.
func write(t *testing.T, name, content string) {
	t.Helper()
	mode := os.FileMode(0o644)
	if strings.HasPrefix(content, "#!") {
		mode = 0o755
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
}

func readCommand(t *testing.T, task Task) Command {
	t.Helper()
	c, err := task.ReadCommand(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestCommandFiles: the digest covers only the program. A worker's version also covers the files that the command line reads.
func TestCommandFiles(t *testing.T) {
	for _, c := range []struct {
		line           []string
		edited         string
		digest, worker bool // whether they change
	}{
		{[]string{"DIR/bin/tool"}, "bin/tool", true, true},
		{[]string{"tool"}, "bin/tool", true, true},
		{[]string{"tool"}, "plain", false, false},
		{[]string{"sh", "-c", "true"}, "bin/sh", false, true},
		{[]string{"tool", "--model=DIR/plain"}, "plain", false, true},
		{[]string{"sh", "-c", "cd DIR; cat plain"}, "plain", false, true},
		{[]string{"sh", "DIR/with space"}, "with space", false, true},
		{[]string{"sh", "-c", "echo >>DIR/plain"}, "plain", false, false},
		{[]string{"sh", "-c", "echo | tee -a DIR/plain"}, "plain", false, false},
		{[]string{"tool", "--log", "DIR/plain"}, "plain", false, false},
	} {
		dir := t.TempDir()
		for _, name := range []string{"bin/tool", "bin/sh", "plain", "with space"} {
			write(t, filepath.Join(dir, name), "#!/bin/sh\n")
		}
		task := newTask(dir, c.line...)
		digest, version := readCommand(t, task).Digest, task.WorkerVersion()
		write(t, filepath.Join(dir, c.edited), "#!/bin/sh\nedited\n")
		if got := readCommand(t, task).Digest != digest; got != c.digest {
			t.Errorf("%q: an edit of %s changes the digest: got %t, want %t", c.line, c.edited, got, c.digest)
		}
		if got := task.WorkerVersion() != version; got != c.worker {
			t.Errorf("%q: an edit of %s changes the worker's version: got %t, want %t", c.line, c.edited, got, c.worker)
		}
	}
}

// TestArguments: the files among the arguments have a change time, and may read the index. Targets of redirections do not count.
func TestArguments(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/plain", "echo $"+indexVariable)
	write(t, dir+"/with space", "echo $"+indexVariable)
	for script, want := range map[string]bool{
		"grep -f DIR/plain": true, "awk -fDIR/plain": true, "tool --model=DIR/plain": true, "sh 'DIR/with space'": true,
		`sh DIR/with\ space`: true, `awk -fDIR/with\ space`: true,
		"echo >>DIR/plain": false, `echo >>DIR/with\ space`: false, "wc -l DIR/plain; echo >>DIR/plain": false,
		"ls DIR DIR/missing": false, "/bin/cat /proc/uptime /dev/null": false,
	} {
		got := readCommand(t, newTask(dir, "sh", "-c", script))
		if (got.ArgumentsChangedMs > 0) != want || got.ReadsIndex != want {
			t.Errorf("%s: got the time %d and the index: %t, want both: %t", script, got.ArgumentsChangedMs, got.ReadsIndex, want)
		}
	}
}

// TestDigestIsStable has the digests of commit 227e1e5b. With others, an upgrade would repeat all jobs.
func TestDigestIsStable(t *testing.T) {
	t.Chdir(t.TempDir())
	const dir = "/proc/self/cwd" // the digest covers the path
	write(t, "bin/tool", "#!/bin/sh\necho\n")
	write(t, "bin/sh", "#!/bin/sh\n")
	write(t, "large", "#!\x00"+strings.Repeat("x", maxScriptBytes))
	write(t, "plain", "echo\n")
	write(t, "empty", "")
	for command, want := range map[string]string{
		"tool":         "dbd982d29d2ada2475ffddd6142d215b2ca0a4786d352b024dc86d575580cd9d",
		"DIR/bin/tool": "dbd982d29d2ada2475ffddd6142d215b2ca0a4786d352b024dc86d575580cd9d",
		"DIR/large":    "82fb5f59cc1a382e89099c44ba7139a2ff86ba6df5b88f201fb1f146c875fcf6",
		"DIR/plain":    "46fb44084c87bc19cafb6802c3626f6aa8a9195b8dbf6010ed574431b610b2c0",
		"DIR/empty":    "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
		"sh":           "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
		"missing":      "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
	} {
		if got := fmt.Sprintf("%x", readCommand(t, newTask(dir, command)).Digest); got != want {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
}

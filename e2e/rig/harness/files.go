package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// Module is the import path of this module, and so of the agent's main package.
const Module = "github.com/sheaf-run/agent"

// Build builds a main package as file out, statically linked and with the tags of `make build`. env may select another
// target, such as GOOS=wasip1. Errors contain the compiler's output.
func Build(out, pkg string, env ...string) error { return build(out, pkg, env) }

// build has `go run` copy the program, because that keeps it in the build cache: `go build` would link it again for each test.
func build(out, pkg string, env []string, flags ...string) error {
	cmd := exec.Command("go", "run", "-exec", "install -D", "-trimpath", "-tags", "hashicorpmetrics", "-ldflags=-w")
	cmd.Args = append(append(cmd.Args, flags...), pkg, out)
	cmd.Env = append(append(os.Environ(), "CGO_ENABLED=0"), env...)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, output)
	}
	return nil
}

// FindTool returns the path of a program that `make test COMPLETE=1` or `make test-system` installs in bin/tools.
func FindTool(name string) (string, error) {
	goMod, err := exec.Command("go", "env", "GOMOD").Output()
	path := filepath.Join(filepath.Dir(strings.TrimSpace(string(goMod))), "bin", "tools", name)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return "", fmt.Errorf("needs bin/tools/%s", name)
	}
	return path, nil
}

// Tool is FindTool for a test.
func Tool(t testing.TB, name string) string {
	t.Helper()
	path, err := FindTool(name)
	needs.Require(t, err)
	return path
}

// WriteFile writes a file, and creates its directory if needed.
func WriteFile(t testing.TB, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// ReadFile returns the content of the file with these path elements.
func ReadFile(t testing.TB, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TempDir is t.TempDir with a path that is short enough for Unix sockets, and that other users can traverse.
func TempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(Dir, "")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { removeTree(dir, make(chan struct{}, removeConcurrency)) })
	return dir
}

// removeConcurrency is how many directories are removed concurrently. A run can leave more than ten thousand, and each may
// wait for a slow disk.
const removeConcurrency = 64

// removeTree removes a directory with its contents. Suite.Main reports what it cannot remove.
func removeTree(dir string, semaphore chan struct{}) {
	entries, _ := os.ReadDir(dir)
	var wg sync.WaitGroup
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !e.IsDir() {
			os.Remove(path)
			continue
		}
		select {
		case semaphore <- struct{}{}:
			wg.Go(func() { removeTree(path, semaphore); <-semaphore })
		default:
			removeTree(path, semaphore)
		}
	}
	wg.Wait()
	os.Remove(dir)
}

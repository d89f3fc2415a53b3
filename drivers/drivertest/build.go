package drivertest

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"testing"
)

// ProgramsVariable names a directory with the programs of Build, for machines without Go: linux-386/program.
const ProgramsVariable = "SHEAF_TEST_PROGRAMS"

// Build compiles the suite's program, statically, and returns its path. The operating system and architecture
// have Go's names: "linux" and "" (this machine's), or "wasip1" and "wasm". The file is removed after the
// test.
func Build(t testing.TB, goos, goarch string) string {
	t.Helper()
	return BuildPackage(t, "github.com/sheaf-run/agent/drivers/drivertest/program", goos, goarch)
}

// BuildPackage is like Build for any main package.
func BuildPackage(t testing.TB, pkg, goos, goarch string) string {
	t.Helper()
	if goarch == "" {
		goarch = runtime.GOARCH
	}
	if dir := os.Getenv(ProgramsVariable); dir != "" {
		return filepath.Join(dir, goos+"-"+goarch, path.Base(pkg))
	}
	out := filepath.Join(t.TempDir(), path.Base(pkg))
	cmd := exec.Command("go", "build", "-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w", "-o", out, pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch, "GOFLAGS=")
	if content, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s for %s/%s: %v\n%s", pkg, goos, goarch, err, content)
	}
	return out
}

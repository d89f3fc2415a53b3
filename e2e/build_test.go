package e2e

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// buildWasm builds a Go program for WebAssembly.
func buildWasm(t *testing.T, pkg string) string {
	t.Helper()
	return buildProgram(t, pkg, "GOOS=wasip1", "GOARCH=wasm")
}

// buildProgram builds a statically linked Go program.
func buildProgram(t *testing.T, pkg string, env ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(pkg))
	if err := harness.Build(path, pkg, env...); err != nil {
		t.Fatal(err)
	}
	return path
}

// imageArchive writes an image for the suite's containerd as a file, and skips a test without that daemon.
func imageArchive(t testing.TB, image containerdtest.Image) string {
	t.Helper()
	harness.NeedContainerd(t)
	return containerdtest.DockerArchive(t, image)
}

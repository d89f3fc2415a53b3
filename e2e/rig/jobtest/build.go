package jobtest

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// BuildWasm builds a Go program for WebAssembly.
func BuildWasm(t *testing.T, pkg string) string {
	t.Helper()
	return BuildProgram(t, pkg, "GOOS=wasip1", "GOARCH=wasm")
}

// BuildProgram builds a statically linked Go program.
func BuildProgram(t *testing.T, pkg string, env ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(pkg))
	if err := harness.Build(path, pkg, env...); err != nil {
		t.Fatal(err)
	}
	return path
}

// ImageArchive writes an image for the suite's containerd as a file, and skips a test without that daemon.
func ImageArchive(t testing.TB, image containerdtest.Image) string {
	t.Helper()
	harness.NeedContainerd(t)
	return containerdtest.DockerArchive(t, image)
}

package upload

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// helloModule is a WebAssembly module that prints "hi".
const helloModule = "\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x04\x7f\x7f\x7f\x7f\x01\x7f\x60\x00\x00" + // the types of fd_write and _start
	"\x02\x23\x01\x16wasi_snapshot_preview1\x08fd_write\x00\x00" + // import
	"\x03\x02\x01\x01\x05\x03\x01\x00\x01" + // one function, one page of memory
	"\x07\x13\x02\x06memory\x02\x00\x06_start\x00\x01" + // exports
	"\x0a\x0f\x01\x0d\x00\x41\x01\x41\x00\x41\x01\x41\x10\x10\x00\x1a\x0b" + // fd_write(1, 0, 1, 16)
	"\x0b\x11\x01\x00\x41\x00\x0b\x0b\x08\x00\x00\x00\x03\x00\x00\x00hi\n" // data: an iovec and its text

// TestPrograms runs a module and an image archive: with -upload, and by the URL of an earlier upload.
func TestPrograms(t *testing.T) {
	t.Parallel()
	u := newUser(t, harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1}))
	module := filepath.Join(harness.TempDir(t), "hello.wasm")
	must(t, os.WriteFile(module, []byte(helloModule), 0o644))
	for _, p := range []struct {
		flag, prefix, file string
		command            []string
	}{
		{"-wasm", "", module, nil},
		{"-image", "docker-archive:", containerdtest.DockerArchive(t, containerdtest.Busybox(t)), []string{"--", "echo", "hi"}},
	} {
		run := func(source string, flags ...string) {
			args := slices.Concat([]string{"job", "run", "-unordered", p.flag, p.prefix + source}, flags, p.command)
			if got := u.MustRun(t, args...); got != "hi\n" {
				t.Errorf("%v: got %q, want hi", args, got)
			}
		}
		run(p.file, "-upload")
		if got := u.MustRun(t, "job", "inspect", "last"); !strings.Contains(got, p.prefix+"upload://") {
			t.Errorf("got the job\n%s\nwant one that refers to an upload", got)
		}
		url := u.upload(p.file).URL
		must(t, os.Remove(p.file))
		run(url)
	}
}

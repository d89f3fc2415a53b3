package containerdtest

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

func withNamespace(ctx context.Context, ns string) context.Context {
	return namespaces.WithNamespace(ctx, ns)
}

// Image describes a test image.
type Image struct {
	Ref        string            // its name, as in "sheaf.test/busybox:1"
	Files      map[string][]byte // executable, by path without a leading slash
	Links      map[string]string // symlinks, by path
	Passwd     string            // content of /etc/passwd; empty for none
	Entrypoint []string
	User       string
	Dir        string // working directory of its programs
	Arch       string // default: amd64
}

// Busybox describes an image with Debian's busybox-static under the usual names.
func Busybox(t testing.TB) Image {
	t.Helper()
	needs.Programs(t, "/bin/busybox")
	program, err := os.ReadFile("/bin/busybox")
	if err != nil {
		t.Fatal(err)
	}
	img := Image{Ref: "sheaf.test/busybox:1", Files: map[string][]byte{"bin/busybox": program}, Links: map[string]string{}}
	for _, applet := range []string{"sh", "echo", "ls", "cat", "sleep", "touch", "find", "env", "head", "sha256sum", "expr", "test", "true",
		"false", "id", "mkdir", "ln", "rm", "wc", "date", "kill", "dd", "grep", "tail", "cut", "mount", "mknod", "chroot", "unshare",
		"readlink"} {
		img.Links["bin/"+applet] = "busybox"
	}
	return img
}

// Build builds the image.
func Build(t testing.TB, image Image) v1.Image {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	add := func(h *tar.Header, data []byte) {
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(data); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"bin/", "tmp/", "etc/", "proc/", "dev/", "sys/"} {
		add(&tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755}, nil)
	}
	for path, data := range image.Files {
		add(&tar.Header{Name: path, Typeflag: tar.TypeReg, Mode: 0o755, Size: int64(len(data))}, data)
	}
	if image.Passwd != "" {
		add(&tar.Header{Name: "etc/passwd", Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(image.Passwd))}, []byte(image.Passwd))
	}
	for path, target := range image.Links {
		add(&tar.Header{Name: path, Typeflag: tar.TypeSymlink, Linkname: target, Mode: 0o777}, nil)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil })
	if err != nil {
		t.Fatal(err)
	}
	img, err := mutate.AppendLayers(empty.Image, layer)
	if err != nil {
		t.Fatal(err)
	}
	conf, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	conf = conf.DeepCopy()
	conf.Architecture, conf.OS = "amd64", "linux"
	if image.Arch != "" {
		conf.Architecture = image.Arch
	}
	conf.Config = v1.Config{Entrypoint: image.Entrypoint, Env: []string{"PATH=/bin"}, User: image.User, WorkingDir: image.Dir}
	if img, err = mutate.ConfigFile(img, conf); err != nil {
		t.Fatal(err)
	}
	return img
}

// DockerArchive writes the image as `docker save` does.
func DockerArchive(t testing.TB, image Image) string {
	t.Helper()
	tag, err := name.NewTag(image.Ref)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "image.tar")
	if err := tarball.WriteToFile(path, tag, Build(t, image)); err != nil {
		t.Fatal(err)
	}
	return path
}

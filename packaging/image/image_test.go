package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

var example = image{
	name: "ghcr.io/sheaf-run/agent", tag: "v1.2.3", revision: "0123abc", created: time.Unix(1_700_000_000, 0).UTC(),
	roots:  []byte("certificates"),
	agents: []agent{{"amd64", []byte("an x86 program")}, {"arm64", []byte("an ARM program")}},
}

// program returns /usr/bin/agent of an image.
func program(t *testing.T, i v1.Image) string {
	t.Helper()
	files := mutate.Extract(i)
	defer files.Close()
	for r := tar.NewReader(files); ; {
		header, err := r.Next()
		if err != nil {
			t.Fatalf("the image has no agent: %v", err)
		}
		if header.Name == "usr/bin/agent" {
			b, err := io.ReadAll(r)
			if err != nil || header.Mode != 0o755 {
				t.Fatalf("agent with mode %o: %v", header.Mode, err)
			}
			return string(b)
		}
	}
}

// TestLayout: readers of OCI layouts find an image for each architecture.
func TestLayout(t *testing.T) {
	var b, again bytes.Buffer
	if err := example.archive(&b); err != nil {
		t.Fatal(err)
	}
	if err := example.archive(&again); err != nil || !bytes.Equal(b.Bytes(), again.Bytes()) {
		t.Errorf("the second archive differs: %v", err)
	}
	dir := t.TempDir()
	for r := tar.NewReader(&b); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			err = os.Mkdir(path, 0o755)
		} else if data, e := io.ReadAll(r); e == nil {
			err = os.WriteFile(path, data, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	top, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := validate.Index(top); err != nil {
		t.Error(err)
	}
	manifest, err := top.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	index, err := top.ImageIndex(manifest.Manifests[0].Digest)
	if err != nil {
		t.Fatal(err)
	}
	images, err := index.IndexManifest()
	if err != nil || len(images.Manifests) != len(example.agents) {
		t.Fatalf("got index %+v (%v), want an image for each architecture", images, err)
	}
	for n, a := range example.agents {
		d := images.Manifests[n]
		if d.Platform.Architecture != a.arch {
			t.Errorf("image %d: got architecture %s, want %s", n, d.Platform, a.arch)
		}
		i, err := index.Image(d.Digest)
		if err != nil {
			t.Fatal(err)
		}
		if got := program(t, i); got != string(a.binary) {
			t.Errorf("%s: got agent %q, want that architecture's binary", a.arch, got)
		}
	}
}

// TestDocker: Docker without containerd's image store finds the images by their tags.
func TestDocker(t *testing.T) {
	path := filepath.Join(t.TempDir(), "image.tar")
	var b bytes.Buffer
	if err := example.archive(&b); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	for reference, want := range map[string]string{
		"ghcr.io/sheaf-run/agent:v1.2.3": "an x86 program", "ghcr.io/sheaf-run/agent:v1.2.3-arm64": "an ARM program",
	} {
		tag, err := name.NewTag(reference)
		if err != nil {
			t.Fatal(err)
		}
		i, err := tarball.ImageFromPath(path, &tag)
		if err != nil {
			t.Fatal(err)
		}
		config, err := i.ConfigFile()
		if err != nil || config.Config.Labels["org.opencontainers.image.version"] != "v1.2.3" ||
			config.Config.Entrypoint[0] != "/usr/bin/agent" {
			t.Errorf("%s: got unexpected configuration %+v (%v)", reference, config, err)
		}
		if got := program(t, i); got != want {
			t.Errorf("%s: got %q, want %q", reference, got, want)
		}
	}
}

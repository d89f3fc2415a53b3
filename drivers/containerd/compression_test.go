package containerd_test

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
)

// compress returns data in each format with an available writer, by its usual suffix.
func compress(t *testing.T, data []byte) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for suffix, open := range map[string]func(io.Writer) (io.WriteCloser, error){
		".gz":  func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil },
		".zst": func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) },
		".xz":  func(w io.Writer) (io.WriteCloser, error) { return xz.NewWriter(w) },
	} {
		var b bytes.Buffer
		w, err := open(&b)
		if err == nil {
			_, err = w.Write(data)
		}
		if err == nil {
			err = w.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		out[suffix] = b.Bytes()
	}
	return out
}

func TestDecompress(t *testing.T) {
	const want = "an archive"
	all := compress(t, []byte(want))
	all[""] = []byte(want)
	bz2, err := base64.StdEncoding.DecodeString("QlpoOTFBWSZTWfMBIf8AAACRgEAAKmERACAAIgDaQgyYhbY0EPxdyRThQkPMBIf8")
	if err != nil {
		t.Fatal(err)
	}
	all[".bz2"] = bz2
	for suffix, data := range all {
		r, err := containerd.Decompress(bytes.NewReader(data))
		if err != nil {
			t.Errorf("%q: %v", suffix, err)
			continue
		}
		if got, err := io.ReadAll(r); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v, want %q", suffix, got, err, want)
		}
		r.Close()
	}
}

// TestCompressedArchive: like docker load, the driver reads the output of `docker save IMAGE | gzip`. The
// compression does not change the image, and a truncated archive is rejected.
func TestCompressedArchive(t *testing.T) {
	plain := containerdtest.DockerArchive(t,
		containerdtest.Image{Ref: "sheaf.test/small:1", Files: map[string][]byte{"bin/true": []byte("#!/bin/sh\n")}})
	want, err := prepare(t, "docker-archive:"+plain)
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(plain)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for suffix, data := range compress(t, data) {
		complete, truncated := filepath.Join(dir, "image.tar"+suffix), filepath.Join(dir, "cut.tar"+suffix)
		for path, data := range map[string][]byte{complete: data, truncated: data[:len(data)/2]} {
			if err := os.WriteFile(path, data, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := prepare(t, "docker-archive:"+complete); err != nil || got.GetDigest() != want.GetDigest() {
			t.Errorf("%s: %v, %v; want %v", complete, got, err, want)
		}
		if got, err := prepare(t, "docker-archive:"+truncated); err == nil {
			t.Errorf("%s: got %v, want an error", truncated, got)
		}
	}
}

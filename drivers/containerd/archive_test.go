package containerd_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// tinyImage returns an image whose entrypoint distinguishes it from others. It can be prepared, but not run.
func tinyImage(t *testing.T, entrypoint, arch string) v1.Image {
	return containerdtest.Build(t, containerdtest.Image{Entrypoint: []string{entrypoint}, Arch: arch})
}

// prepareResult is the result of a Prepare.
type prepareResult struct {
	*driverpb.PrepareResponse
	entrypoint string
	err        error
}

func prepareWith(t *testing.T, d *containerd.Driver, image string, req *driverpb.PrepareRequest) prepareResult {
	t.Helper()
	req.ConfigJson = config(t, image)
	resp, err := d.Prepare(t.Context(), req)
	if err != nil {
		return prepareResult{err: err}
	}
	entrypoint, err := containerd.Entrypoint(d, resp.GetHandle())
	return prepareResult{resp, strings.Join(entrypoint, " "), err}
}

// entry is an image in an archive.
type entry struct {
	tag   string
	image v1.Image
}

func dockerSave(t *testing.T, path string, entries ...entry) {
	t.Helper()
	refs := map[name.Reference]v1.Image{}
	for _, e := range entries {
		tag, err := name.NewTag(e.tag)
		if err != nil {
			t.Fatal(err)
		}
		refs[tag] = e.image
	}
	if err := tarball.MultiRefWriteToFile(path, refs); err != nil {
		t.Fatal(err)
	}
}

// ociArchive writes an index without the manifests of the absent images.
func ociArchive(t *testing.T, index v1.ImageIndex, absent ...v1.Image) string {
	t.Helper()
	dir, path := t.TempDir(), filepath.Join(t.TempDir(), "oci.tar")
	written, err := layout.Write(dir, index)
	if err != nil {
		t.Fatal(err)
	}
	for _, img := range absent {
		digest, _ := img.Digest()
		if err := written.RemoveBlob(digest); err != nil {
			t.Fatal(err)
		}
	}
	tarDir(t, dir, path)
	return "oci-archive:" + path
}

func tagged(tag string, desc mutate.Appendable) mutate.IndexAddendum {
	return mutate.IndexAddendum{Add: desc,
		Descriptor: v1.Descriptor{Annotations: map[string]string{"org.opencontainers.image.ref.name": tag}}}
}

func forPlatform(system, arch string, img v1.Image) mutate.IndexAddendum {
	return mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: system, Architecture: arch}}}
}

// TestArchivesWithSeveralImages: the order in an archive never decides which image runs. Tags and platforms of one image
// are not several images.
func TestArchivesWithSeveralImages(t *testing.T) {
	const other = "s390x"
	local := runtime.GOARCH
	train, predict, foreign := tinyImage(t, "train", local), tinyImage(t, "predict", local), tinyImage(t, "foreign", other)
	multi := func(img v1.Image) v1.ImageIndex {
		return mutate.AppendManifests(empty.Index, forPlatform("linux", other, foreign), forPlatform("linux", local, img),
			forPlatform("unknown", "unknown", tinyImage(t, "attestation", "unknown")))
	}
	oci := func(entries ...mutate.IndexAddendum) string {
		return ociArchive(t, mutate.AppendManifests(empty.Index, entries...))
	}
	docker := func(entries ...entry) string {
		path := filepath.Join(t.TempDir(), "docker.tar")
		dockerSave(t, path, entries...)
		return "docker-archive:" + path
	}
	partial := ociArchive(t, mutate.AppendManifests(empty.Index, tagged("1", multi(predict))), foreign)
	d := containerd.New()
	for _, c := range []struct{ name, image, runs, message string }{
		{"two images", docker(entry{"train:1", train}, entry{"predict:1", predict}), "", "2 images"},
		{"two versions", docker(entry{"app:1", train}, entry{"app:2", predict}), "", "app:2"},
		{"two tags", docker(entry{"app:1", train}, entry{"app:latest", train}), "train", ""},
		{"another for another platform", docker(entry{"a:1", foreign}, entry{"train:1", train}), "train", "a:1"},
		{"OCI, two images", oci(tagged("a", train), tagged("b", predict)), "", "a, b"},
		{"OCI, two without names", oci(mutate.IndexAddendum{Add: train}, mutate.IndexAddendum{Add: predict}), "", "2 images"},
		{"OCI, two tags", oci(tagged("1", train), tagged("latest", train)), "train", ""},
		{"OCI, platforms only in the configs", oci(tagged("1", foreign), tagged("1", train)), "train", ""},
		{"OCI, platforms", ociArchive(t, multi(train)), "train", ""},
		{"OCI, platforms below a tag", oci(tagged("1", multi(train)), tagged("latest", multi(train))), "train", ""},
		{"OCI, two with platforms", oci(tagged("a", multi(train)), tagged("b", multi(predict))), "", "2 images"},
		{"OCI, only this platform saved", partial, "predict", ""},
		{"OCI, only another platform", oci(tagged("1", foreign)), "", "nothing for this machine"},
		{"OCI, empty", oci(), "", "no image"},
	} {
		for range 2 { // the second finds the imported archive
			got := prepareWith(t, d, c.image, &driverpb.PrepareRequest{})
			message := got.GetWarning()
			if got.err != nil {
				message = got.err.Error()
			}
			if got.entrypoint != c.runs || !strings.Contains(message, c.message) || (message == "") != (c.message == "") ||
				got.err != nil && sheaf.ClassOf(got.err) != sheaf.Invalid {
				t.Errorf("%s: got image %q and message %q, want %q and %q", c.name, got.entrypoint, message, c.runs, c.message)
			}
		}
	}
}

// TestArchiveIsReplaced: an archive with other content and the same size and modification time is another image.
func TestArchiveIsReplaced(t *testing.T) {
	path, d := filepath.Join(t.TempDir(), "image.tar"), containerd.New()
	dockerSave(t, path, entry{"app:1", tinyImage(t, "first", runtime.GOARCH)})
	before, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"first", "other"} {
		if got := prepareWith(t, d, "docker-archive:"+path, &driverpb.PrepareRequest{}); got.entrypoint != want {
			t.Errorf("got image %q, %v, want %q", got.entrypoint, got.err, want)
		}
		data, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, bytes.ReplaceAll(data, []byte(`"first"`), []byte(`"other"`)), 0o644)
		}
		if err == nil {
			err = os.Chtimes(path, before.ModTime(), before.ModTime())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestArchiveDigestIsStable: a run is pinned to one digest on all nodes, whichever images they have pulled.
func TestArchiveDigestIsStable(t *testing.T) {
	img := containerdtest.Build(t, containerdtest.Image{Entrypoint: []string{"app"}, Arch: runtime.GOARCH, Passwd: rand.Text()})
	conf, _ := img.RawConfigFile()
	layers, _ := img.Layers()
	plain, _ := layers[0].Uncompressed()
	layer, _ := io.ReadAll(plain)
	dir, d := t.TempDir(), containerd.New()
	writeFile(t, filepath.Join(dir, "config.json"), string(conf))
	writeFile(t, filepath.Join(dir, "layer.tar"), string(layer))
	writeFile(t, filepath.Join(dir, "manifest.json"), `[{"Config": "config.json", "Layers": ["layer.tar"]}]`)
	path := filepath.Join(t.TempDir(), "image.tar")
	tarDir(t, dir, path)
	if got := prepareWith(t, d, newRegistry(t, httptest.NewServer).push(img), &driverpb.PrepareRequest{}); got.err != nil {
		t.Fatal(got.err)
	}
	local := prepareWith(t, d, "docker-archive:"+path, &driverpb.PrepareRequest{})

	fresh, err := containerdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := fresh.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv(containerd.AddressVariable, fresh.Address)
	remote := prepareWith(t, containerd.New(), "docker-archive:"+path, &driverpb.PrepareRequest{PinnedDigest: local.GetDigest()})
	if local.err != nil || remote.err != nil {
		t.Errorf("got %v on the first node and %v on the second, want the same image on both", local.err, remote.err)
	}
}

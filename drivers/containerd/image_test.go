package containerd_test

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

func prepare(t *testing.T, image string) (*driverpb.PrepareResponse, error) {
	t.Helper()
	d := containerd.New()
	if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	return d.Prepare(t.Context(), &driverpb.PrepareRequest{Run: "r", ConfigJson: config(t, image, "true")})
}

// TestImages: an OCI archive whose index has no names, and a registry, give the same digest each time.
func TestImages(t *testing.T) {
	img := containerdtest.Build(t, containerdtest.Busybox(t))
	want, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	index, err := layout.Write(dir, empty.Index)
	if err != nil {
		t.Fatal(err)
	}
	if err := index.AppendImage(img); err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(t.TempDir(), "oci 100%20.tar")
	tarDir(t, dir, archive)

	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	ref := strings.TrimPrefix(server.URL, "http://") + "/team/busybox:1"
	if err := crane.Push(img, ref); err != nil {
		t.Fatal(err)
	}
	for _, image := range []string{"oci-archive:" + archive, "oci-archive:" + sheaf.FileURL(archive), ref, ref} {
		got, err := prepare(t, image)
		if err != nil {
			t.Errorf("%s: %v", image, err)
			continue
		}
		if second, err := prepare(t, image); err != nil || second.GetDigest() != got.GetDigest() || got.GetDigest() == "" {
			t.Errorf("%s: got digest %q, then %q, %v, want the same twice", image, got.GetDigest(), second.GetDigest(), err)
		}
	}
	if got, err := prepare(t, ref); err != nil || got.Digest != want.String() {
		t.Errorf("from the registry: %v, %v; want %s", got, err, want)
	}
}

// TestConcurrentImports: several agents on one machine import the same new archive at the same time.
func TestConcurrentImports(t *testing.T) {
	image := "docker-archive:" + containerdtest.DockerArchive(t, containerdtest.Busybox(t))
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if _, err := prepare(t, image); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// TestHostileImages: Prepare rejects images that can never run here, with a class that is not retried.
func TestHostileImages(t *testing.T) {
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	arm := containerdtest.Busybox(t)
	arm.Arch = "s390x"
	giant := containerdtest.Busybox(t)
	giant.User = "4294967297"
	garbage := filepath.Join(t.TempDir(), "garbage.tar")
	if err := os.WriteFile(garbage, []byte("this is no archive"), 0o644); err != nil {
		t.Fatal(err)
	}
	for desc, image := range map[string]string{
		"missing":              host + "/no/such:1",
		"wrong architecture":   "docker-archive:" + containerdtest.DockerArchive(t, arm),
		"user 4294967297":      "docker-archive:" + containerdtest.DockerArchive(t, giant),
		"garbage":              "docker-archive:" + garbage,
		"a directory":          "oci-archive:" + t.TempDir(),
		"a relative path":      "oci-archive:x.tar",
		"a reference with ://": "https://example.org/x",
	} {
		got, err := prepare(t, image)
		var sheafErr *sheaf.Error
		if !errors.As(err, &sheafErr) || sheafErr.Class != sheaf.Invalid || sheafErr.Field != "config.image" || sheafErr.Hint == "" ||
			!strings.Contains(err.Error(), image) && !strings.Contains(err.Error(), "archive") {
			t.Errorf("%s: got %v, %v, want an invalid config.image with a hint", desc, got, err)
		}
	}
}

func tarDir(t *testing.T, dir, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := tar.NewWriter(f)
	if err := w.AddFS(os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestSchema1: the error for an image in Docker's old format says what to do, and the run does not try other nodes.
func TestSchema1(t *testing.T) {
	const manifest = `{"schemaVersion":1,"name":"old","tag":"1","architecture":"amd64","fsLayers":[],"history":[],"signatures":[]}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/vnd.docker.distribution.manifest.v1+prettyjws")
		w.Header().Set("Docker-Content-Digest", fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(manifest))))
		w.Header().Set("Content-Length", strconv.Itoa(len(manifest)))
		_, _ = io.WriteString(w, manifest) // the client may have gone
	}))
	defer server.Close()
	_, err := prepare(t, strings.TrimPrefix(server.URL, "http://")+"/old:1")
	if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), "schema 1") {
		t.Errorf("got %s, %v, want class invalid with schema 1", sheaf.ClassOf(err), err)
	}
}

// TestRegistryCredentials: a registry that requires credentials gets those of the run. A run with missing or
// invalid credentials is rejected, and the error does not quote them.
func TestRegistryCredentials(t *testing.T) {
	img := containerdtest.Build(t, containerdtest.Busybox(t))
	inner := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "hunter2hunter2" {
			w.Header().Set("WWW-Authenticate", `Basic realm="team"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		inner.ServeHTTP(w, r)
	}))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	ref := host + "/team/closed:1"
	if err := crane.Push(img, ref, crane.WithAuth(&authn.Basic{Username: "ann", Password: "hunter2hunter2"})); err != nil {
		t.Fatal(err)
	}
	prepareAs := func(credentials string) error {
		d := containerd.New()
		if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
			t.Fatal(err)
		}
		_, err := d.Prepare(t.Context(),
			&driverpb.PrepareRequest{Run: "r", ConfigJson: config(t, ref, "true"), RegistryCredentials: []byte(credentials)})
		return err
	}
	for _, bad := range []string{"", "ann:hunter2", "bob:hunter2hunter2", `{"auths":{"elsewhere":{"auth":"YW5uOmh1bnRlcjJodW50ZXIy"}}}`} {
		if err := prepareAs(bad); sheaf.ClassOf(err) != sheaf.Invalid || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("with %q: got %s, %v, want class invalid without the password", bad, sheaf.ClassOf(err), err)
		}
	}
	for _, good := range []string{"ann:hunter2hunter2", `{"auths":{"` + host + `":{"auth":"YW5uOmh1bnRlcjJodW50ZXIy"}}}`} {
		if err := prepareAs(good); err != nil {
			t.Errorf("with the right ones: %v", err)
		}
	}
}

package containers

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
)

// registryHost is the address of the suite's registry.
var registryHost string

var login = &authn.Basic{Username: "ada", Password: "secret"}

// startRegistry starts a registry with tokens, like Docker Hub. It rejects a wrong password even for a public image, and needs the right
// one for the repository "private".
func startRegistry(t *testing.T) {
	backend := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, hasLogin := r.BasicAuth()
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer token-")
		switch isLogin := r.URL.Path == "/token"; {
		case isLogin && r.Method != http.MethodGet:
			w.WriteHeader(http.StatusNotFound)
		case isLogin && (!hasLogin || user == login.Username && password == login.Password):
			fmt.Fprintf(w, `{"token": "token-of%s"}`, user)
		case token == "of"+login.Username, token == "of" && !strings.HasPrefix(r.URL.Path, "/v2/private/"):
			backend.ServeHTTP(w, r)
		default:
			w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token",service="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(server.Close)
	registryHost = server.Listener.Addr().String()
}

// box returns an image of busybox whose file /version has a text.
func box(t testing.TB, version string) containerdtest.Image {
	image := containerdtest.Busybox(t)
	image.Files["version"], image.Passwd = []byte(version+"\n"), "root:x:0:0::/root:/bin/sh\n"
	for _, applet := range []string{"awk", "chown", "cp", "pwd", "stat", "tr"} {
		image.Links["bin/"+applet] = "busybox"
	}
	return image
}

func push(t testing.TB, name string, image v1.Image) {
	t.Helper()
	if err := crane.Push(image, registryHost+"/"+name, crane.WithAuth(login)); err != nil {
		t.Fatal(err)
	}
}

// pushImages pushes the images that the scripts name.
func pushImages(t *testing.T) {
	push(t, "box", containerdtest.Build(t, box(t, "public")))
	push(t, "private", containerdtest.Build(t, box(t, "private")))
	push(t, "imagemagick", containerdtest.Build(t, containerdtest.ImageMagick(t)))
	homeless := box(t, "homeless")
	homeless.Dir = "/not/in/a/layer"
	push(t, "homeless", containerdtest.Build(t, homeless))
	push(t, "volume", withVolume(t, containerdtest.Build(t, box(t, "volume"))))
	push(t, "variant", forNewerCPUs(t, containerdtest.Build(t, box(t, "variant"))))
}

// withVolume adds the VOLUME /data, with a file. Everybody may write to both.
func withVolume(t *testing.T, image v1.Image) v1.Image {
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	check(t, w.WriteHeader(&tar.Header{Name: "data/", Typeflag: tar.TypeDir, Mode: 0o777}))
	check(t, w.WriteHeader(&tar.Header{Name: "data/seed", Typeflag: tar.TypeReg, Mode: 0o666, Size: 5}))
	_, err := io.WriteString(w, "seed\n")
	check(t, err, w.Close())
	image, err = mutate.AppendLayers(image, static.NewLayer(layer.Bytes(), types.DockerUncompressedLayer))
	check(t, err)
	return reconfigure(t, image, func(c *v1.ConfigFile) { c.Config.Volumes = map[string]struct{}{"/data": {}} })
}

// forNewerCPUs marks an image as one for amd64/v2.
func forNewerCPUs(t *testing.T, image v1.Image) v1.Image {
	return reconfigure(t, image, func(c *v1.ConfigFile) {
		if runtime.GOARCH == "amd64" {
			c.Variant = "v2"
		}
	})
}

func reconfigure(t *testing.T, image v1.Image, change func(*v1.ConfigFile)) v1.Image {
	config, err := image.ConfigFile()
	check(t, err)
	config = config.DeepCopy()
	change(config)
	image, err = mutate.ConfigFile(image, config)
	check(t, err)
	return image
}

func check(t testing.TB, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

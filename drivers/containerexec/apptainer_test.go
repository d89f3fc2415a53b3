//go:build apptainer

// These tests need Apptainer in PATH; `make pool-test` installs it.
package containerexec_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/containerexec"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	nobody = 65534
	// programVariable is the path of the suite's program if it is already built.
	programVariable = "SHEAF_TEST_PROGRAM"
)

// unprivileged reports whether the test runs without root. Otherwise it runs the test again as another user.
func unprivileged(t *testing.T) bool {
	if os.Geteuid() != 0 {
		return true
	}
	dir, err := os.MkdirTemp("/tmp", "sheaf-apptainer-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	install := exec.Command("sh", "-ec", `chmod 777 "$1"; install "$2" "$1/test"; install "$3" "$1/program"`, "sh", dir, self,
		drivertest.Build(t, "linux", ""))
	cmd := exec.Command(filepath.Join(dir, "test"), "-test.v", "-test.run", "^"+t.Name()+"$")
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, programVariable + "=" + filepath.Join(dir, "program")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	for _, c := range []*exec.Cmd{install, cmd} {
		out, err := c.CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Fatalf("got %v, want success as user %d", err, nobody)
		}
	}
	return false
}

func config(t *testing.T, image string, args ...string) []byte {
	data, err := json.Marshal(map[string]any{"image": image, "args": args})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestConformance(t *testing.T) {
	if !unprivileged(t) {
		return
	}
	path := os.Getenv(programVariable)
	if path == "" {
		path = drivertest.Build(t, "linux", "")
	}
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	image := "docker-archive:" + containerdtest.DockerArchive(t, containerdtest.Image{Ref: "sheaf.test/suite:1",
		Files: map[string][]byte{"bin/program": program}, Entrypoint: []string{"program"}})
	drivertest.Run(t, drivertest.Subject{
		New:    func(t *testing.T) drivers.Driver { return drivertest.Hosted(t, containerexec.Name) },
		Config: func(t *testing.T, args ...string) []byte { return config(t, image, args...) },
		Bad: map[string][]byte{
			"no image":             []byte(`{"args":["x"]}`),
			"a missing archive":    config(t, "oci-archive:/no/such.tar"),
			"no archive":           config(t, "oci-archive:"+path),
			"no reference":         config(t, "UPPER CASE"),
			"a relative host path": fmt.Appendf(nil, `{"image":%q,"host_paths":["data"]}`, image),
		},
		Can:   drivertest.Capabilities{Program: true, Signals: true, Mounts: true, WorkDir: true, NoSymlinks: true, Pool: true},
		Short: 40,
		Env:   []string{"HOME"},
	})
}

// TestHostStaysOutside also checks that Apptainer's failures are not taken for those of the task.
func TestHostStaysOutside(t *testing.T) {
	if !unprivileged(t) {
		return
	}
	d, state := drivertest.Hosted(t, containerexec.Name, "APPTAINERENV_LEAK=1"), t.TempDir()
	image := "docker-archive:" + containerdtest.DockerArchive(t, containerdtest.Busybox(t))
	if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: state}); err != nil {
		t.Fatal(err)
	}
	resp, err := d.Prepare(t.Context(), &driverpb.PrepareRequest{ConfigJson: config(t, image, "true"), StateDir: state})
	if err != nil {
		t.Fatal(err)
	}
	session := drivertest.Open(t, d)
	start := func(id string, args ...string) *driverpb.Start {
		return &driverpb.Start{Execution: id, Handle: resp.GetHandle(), ConfigJson: config(t, image, args...)}
	}
	r := session.Run(start("host", "sh", "-c", `ls -A /tmp /home /root 2>&-; echo "$LEAK"; grep -c : /proc/net/dev; touch /bin/x 2>&-`))
	if got, want := string(r.Stdout), "/tmp:\n\n1\n"; got != want || r.Exited.GetExitCode() != 1 || len(r.Stderr) > 0 {
		t.Errorf("got %q, stderr %q and %v, want %q and exit code 1", got, r.Stderr, r.Exited, want)
	}
	badMount := start("mount", "true")
	badMount.Mounts = []*driverpb.Mount{{Source: "/no/such/source", Target: "/in"}}
	for want, s := range map[string]*driverpb.Start{"/no/such/source": badMount, `"nope"`: start("command", "nope")} {
		if x := session.Run(s).Exited; !x.GetNotStarted() || !strings.Contains(x.GetError(), want) {
			t.Errorf("got %v, want not started because of %s", x, want)
		}
	}
	session.Start(start("signal", "sh", "-c", `trap 'echo caught' TERM; echo ready; while :; do sleep 1; done`))
	session.Printed("signal", "ready")
	session.Stop("signal", "SIGTERM", 2*time.Second)
	if got := strings.Count(string(session.Wait("signal").Stdout), "caught"); got != 1 {
		t.Errorf("got the signal %d times, want 1", got)
	}
}

func TestImageIsFetchedOncePerDigest(t *testing.T) {
	if !unprivileged(t) {
		return
	}
	var blobs atomic.Int32
	var down atomic.Bool
	backend := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch user, password, _ := r.BasicAuth(); {
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case user != "ada" || password != "secret":
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		default:
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
				blobs.Add(1)
			}
			backend.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	repository := strings.TrimPrefix(server.URL, "http://") + "/tools"
	push := func(command string, tags ...string) string {
		spec := containerdtest.Busybox(t)
		spec.Entrypoint = []string{command}
		img := containerdtest.Build(t, spec)
		for _, tag := range tags {
			ref, err := name.ParseReference(repository + tag)
			if err == nil {
				err = remote.Write(ref, img, remote.WithAuth(&authn.Basic{Username: "ada", Password: "secret"}))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		digest, err := img.Digest()
		if err != nil {
			t.Fatal(err)
		}
		return digest.String()
	}
	state := t.TempDir()
	prepare := func(tag, secret, pinned string) (*driverpb.PrepareResponse, error) {
		d := containerexec.New() // as in the next local run
		resp, err := d.Prepare(t.Context(), &driverpb.PrepareRequest{ConfigJson: config(t, repository+tag), StateDir: state,
			RegistryCredentials: []byte(secret), PinnedDigest: pinned, ReportsWarning: true})
		_ = d.Release(t.Context(), resp.GetHandle())
		return resp, err
	}
	want := func(tag, pinned, digest string, fetched int32) {
		t.Helper()
		resp, err := prepare(tag, "ada:secret", pinned)
		if err != nil || resp.GetDigest() != digest || blobs.Load() != fetched ||
			(resp.GetWarning() != "") != (down.Load() && pinned == "") {
			t.Errorf("%s: got %v, %v and %d fetched blobs, want %s and %d", tag, resp, err, blobs.Load(), digest, fetched)
		}
	}
	first := push("true", ":1", ":alias")
	var concurrent sync.WaitGroup
	for _, tag := range []string{":1", ":1", ":alias", "@" + first} {
		concurrent.Go(func() { want(tag, "", first, 2) })
	}
	concurrent.Wait()
	if _, err := prepare(":1", "", ""); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("without credentials: got %v, want class invalid", err)
	}
	second := push("false", ":1")
	want(":1", first, first, 2)
	want(":1", "", second, 4)
	down.Store(true)
	want(":1", "", second, 4)
	want(":1", first, first, 4)
	if _, err := prepare(":new", "ada:secret", ""); sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("during an outage: got %v, want class unavailable", err)
	}
	down.Store(false)
	t.Setenv("SHEAF_CONTAINERD_IMAGES", "1ns")
	want(":1", "", second, 4) // removes the first
	want(":alias", "", first, 6)
}

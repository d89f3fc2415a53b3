//go:build kubernetes

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// timeout bounds a script, and the removal of what it has left.
const timeout = 5 * time.Minute

// ownRegistry is where the kubelet of with-cluster finds the images of Docker Hub. It is empty for another cluster.
var ownRegistry = os.Getenv("SHEAF_TEST_REGISTRY")

func TestMain(m *testing.M) {
	harness.Suite{Tools: []string{"kubectl"}, Setup: func() error {
		if os.Getenv("SHEAF_TEST_KUBECONFIG") == "" {
			return errors.New("run these tests with make kubernetes-test")
		}
		if ownRegistry == "" {
			return nil
		}
		l, err := net.Listen("tcp", ownRegistry)
		if err == nil {
			go func() { _ = http.Serve(l, newRegistry()) }()
		}
		return err
	}}.Main(m)
}

// newRegistry returns a registry whose manifests below private/ need the login team:password. An image below busy/ is
// refused with 429 for the first seconds in which it is pulled.
func newRegistry() http.Handler {
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	var firstPulls sync.Map
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isPull := strings.HasPrefix(r.UserAgent(), "containerd")
		if repository, _, _ := strings.Cut(r.URL.Path, "/manifests/"); isPull && strings.HasPrefix(repository, "/v2/busy/") {
			first, _ := firstPulls.LoadOrStore(repository, time.Now())
			if repository != r.URL.Path && time.Since(first.(time.Time)) < 3*time.Second {
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
		}
		user, password, _ := r.BasicAuth()
		if isPull && strings.HasPrefix(r.URL.Path, "/v2/private/") && user+":"+password != "team:password" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		images.ServeHTTP(w, r)
	})
}

// needOwnCluster skips a test that builds its own images, or serves its pods.
func needOwnCluster(t testing.TB) {
	if ownRegistry == "" {
		t.Skip("another cluster cannot reach the registry and the services of this test")
	}
}

func push(t testing.TB, ref string, image containerdtest.Image) {
	t.Helper()
	if ownRegistry == "" {
		return
	}
	tag, err := name.NewTag(ownRegistry + "/" + ref)
	if err == nil {
		err = remote.Write(tag, containerdtest.Build(t, image))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func busybox(t testing.TB) containerdtest.Image {
	image := containerdtest.Busybox(t)
	for _, applet := range strings.Fields("awk chmod cp gunzip id tr mv timeout uname wget") {
		image.Links["bin/"+applet] = "busybox"
	}
	image.Files["bin/bash"] = []byte("#!/bin/sh\nexec sh \"$@\"\n") // for shell lines
	return image
}

// pushBase keeps the digest of busybox the same while other tests resume their runs.
var pushBase sync.Once

// team is a user with a directory and a namespace.
type team struct {
	t              testing.TB
	dir, namespace string
	timeout        time.Duration
}

// prelude defines k, which is the administrator's kubectl, and run, which is the user's command. Its pods request little, so that
// several fit on a small machine.
const prelude = `k() { kubectl -n $NAMESPACE "$@"; }
user=(-on kubernetes -kubectl "--as user -n $NAMESPACE" -pod ../small.yaml)
run() { agent run "${user[@]}" "$@"; }
await() { until eval "$1" &> /dev/null; do sleep 2; done; }
exits() { local want=$1 got=0; shift; "$@" || got=$?; [ $got = $want ]; }
select_namespace() {
	k config view --raw --flatten > ../config; export KUBECONFIG=$PWD/../config
	kubectl config set-context --current --namespace $NAMESPACE
	sed -i '0,/^- cluster:$/s//&\n    extensions: [{name: login, extension: {namespace: garden}}]/' ../config # as Gardener writes one
}
workers() { k get pods -l sheaf-shape -o name "$@"; }
`

func newTeam(t *testing.T) *team {
	t.Parallel()
	return createTeam(t)
}

// createTeam creates a namespace, which must be empty again when the test has ended.
func createTeam(t testing.TB) *team {
	pushBase.Do(func() {
		pause := busybox(t)
		push(t, "library/busybox:1.37", pause)
		pause.Entrypoint = []string{"sleep", "1000000"}
		push(t, "library/pause:1", pause)
	})
	u := &team{t, harness.TempDir(t),
		fmt.Sprintf("%s-%d", strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-")), os.Getpid()), timeout}
	harness.WriteFile(t, u.dir+"/small.yaml", "spec: {containers: [{resources: {requests: {cpu: 200m, memory: 100Mi}}}]}")
	harness.WriteFile(t, u.dir+"/project/.keep", "")
	u.run(`k create namespace $NAMESPACE
		k label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted
		k create rolebinding user --clusterrole edit --user user
		await 'k get serviceaccount default'`)
	t.Cleanup(func() {
		u.run(`await '[ -z "$(k get pods,jobs,secrets -o name)" ]'; k delete namespace $NAMESPACE --wait=false`)
	})
	return u
}

// run runs a script that must succeed, and print some texts.
func (u *team) run(script string, texts ...string) string {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), u.timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", prelude+script)
	cmd.Dir, cmd.WaitDelay = u.dir+"/project", time.Second
	cmd.Env = append(os.Environ(), "KUBECONFIG="+os.Getenv("SHEAF_TEST_KUBECONFIG"), "NAMESPACE="+u.namespace, "HOME="+u.dir,
		"XDG_CONFIG_HOME=", "PATH="+harness.Dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		u.t.Fatalf("%s\ngot %v and\n%s", script, err, out)
	}
	for _, text := range texts {
		if !strings.Contains(string(out), text) {
			u.t.Errorf("%s\ngot\n%s\nwant %q", script, out, text)
		}
	}
	return string(out)
}

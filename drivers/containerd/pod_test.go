package containerd_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/defaults"
	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/plugin"
)

// hostPaths returns the node's directories that the clients of the Kubernetes manifest see at the same path.
func hostPaths(t *testing.T) map[string]bool {
	t.Helper()
	data, err := os.ReadFile("../../packaging/kubernetes/sheaf.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var object struct {
		Kind string
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Mounts []map[string]any `yaml:"volumeMounts"`
					}
					Volumes []struct {
						Name     string
						HostPath struct{ Path string } `yaml:"hostPath"`
					}
				}
			}
		}
	}
	for d := yaml.NewDecoder(bytes.NewReader(data)); object.Kind != "DaemonSet"; {
		if err := d.Decode(&object); err != nil {
			t.Fatal(err)
		}
	}
	paths, pod := map[string]bool{}, object.Spec.Template.Spec
	for _, v := range pod.Volumes {
		for _, m := range pod.Containers[0].Mounts {
			if m["name"] == v.Name && m["mountPath"] == v.HostPath.Path && m["readOnly"] != true {
				paths[v.HostPath.Path] = true
			}
		}
	}
	return paths
}

// inPod runs the driver in a mount namespace that hides the daemon's root unless the pod mounts it.
func inPod(t *testing.T, mounted map[string]bool) *plugin.Host {
	t.Helper()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("exec %q plugin %s", executable, containerd.Name)
	if !mounted[defaults.DefaultRootDir] {
		script = fmt.Sprintf("mount -t tmpfs none %q && %s", filepath.Join(filepath.Dir(daemon.Address), "root"), script)
	}
	h := plugin.NewHost(plugin.Config{
		Name: containerd.Name, Command: []string{"/usr/bin/unshare", "-m", "sh", "-c", script},
		SocketDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return h
}

// TestKubernetesMounts: the manifest's pods did not see containerd's root, so that no container ran.
func TestKubernetesMounts(t *testing.T) {
	n, _ := open(t, inPod(t, hostPaths(t)), t.TempDir(), busybox(t, ""))
	wantExit(t, n.session.Run(n.sh("exit 3")), 3)

	got, err := inPod(t, nil).Fingerprint(t.Context())
	if want := "does not see containerd's root"; err != nil || got.GetHealthy() || !strings.Contains(got.GetReason(), want) {
		t.Errorf("without the root: got %v, %v, want the reason %q", got, err, want)
	}
}

//go:build kubernetes

package pools

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/contrib/seccomp"
	"github.com/containerd/containerd/v2/pkg/cio"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// kubelet has a real control plane, and stands in for the rest of Kubernetes: it runs the pods of the namespace "sheaf" in containerd,
// each in a network namespace, resolves services through /etc/hosts, and reports the pods' status. It acts only during waitFor.
type kubelet struct {
	t          *testing.T
	ctx        context.Context
	dir        string
	url, token string
	http       *http.Client
	runtime    *containerd.Client
	network    *harness.Network
	pods       map[string]*runningPod // by UID, including those that have ended
	smi        string                 // the nvidia-smi of pods with a GPU
}

type runningPod struct {
	pod
	machine *harness.Machine
	task    containerd.Task
	log     string
	state   string // as last reported
	deleted bool
}

type pod struct {
	Metadata struct {
		Name, UID string
		Labels    map[string]string
	}
	Spec struct {
		SecurityContext struct{ RunAsUser, RunAsGroup, FSGroup uint32 }
		Containers      []struct {
			Image         string
			Command, Args []string
			Env           []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			Resources       struct{ Limits map[string]string }
			SecurityContext struct{ ReadOnlyRootFilesystem bool }
			VolumeMounts    []struct{ Name, MountPath string }
			ReadinessProbe  *struct{ HTTPGet struct{ Path string } }
		}
		Volumes []volume
	}
}

type volume struct {
	Name                  string
	ConfigMap, Secret     *projection
	EmptyDir              *struct{}
	PersistentVolumeClaim *struct{ ClaimName string }
}

type projection struct {
	Name, SecretName string
	DefaultMode      os.FileMode
	Items            []struct{ Key, Path string }
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startKubelet(t *testing.T) *kubelet {
	k := &kubelet{t: t, ctx: namespaces.WithNamespace(context.Background(), "pods"+strconv.Itoa(os.Getpid())), dir: harness.TempDir(t),
		token: "administrator", pods: map[string]*runningPod{}, network: harness.NewNetwork(t, harness.NextSubnet()),
		http: &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}
	k.startControlPlane()
	daemon, err := containerdtest.Start()
	must(t, err)
	t.Cleanup(func() { _ = daemon.Stop() })
	k.runtime, err = containerd.New(daemon.Address, containerd.WithTimeout(harness.Timeout))
	must(t, err)
	t.Cleanup(func() { _ = k.runtime.Close() })
	return k
}

func (k *kubelet) startControlPlane() {
	start := func(program string, args ...string) *harness.Process {
		cmd := exec.Command(program, args...)
		cmd.Dir = k.dir
		return harness.StartDaemon(k.t, cmd)
	}
	etcd, peer := fmt.Sprint("http://127.0.0.1:", harness.FreePort(k.t)), fmt.Sprint("http://127.0.0.1:", harness.FreePort(k.t))
	port, config := strconv.Itoa(harness.FreePort(k.t)), filepath.Join(k.dir, "kubeconfig")
	k.url = "https://127.0.0.1:" + port
	harness.Command{}.MustRun(k.t, "tls", "init", "-dir", k.dir) // for any key that signs
	harness.WriteFile(k.t, filepath.Join(k.dir, "tokens"), k.token+",admin,1,system:masters\n")
	harness.WriteFile(k.t, config, fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c, users: [{name: u, user: {token: %s}}],
  clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: true}}], contexts: [{name: c, context: {cluster: c, user: u}}]}`,
		k.token, k.url))
	k.t.Setenv("KUBECONFIG", config)
	k.t.Setenv("KUBECACHEDIR", filepath.Join(k.dir, "cache"))
	start("etcd", "--unsafe-no-fsync", "--listen-client-urls", etcd, "--advertise-client-urls", etcd, "--listen-peer-urls", peer)
	server := start("kube-apiserver", "--etcd-servers", etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
		"--secure-port", port, "--endpoint-reconciler-type=none", "--cert-dir=certs", "--token-auth-file=tokens",
		"--service-account-issuer=test", "--service-account-key-file=ca.pem", "--service-account-signing-key-file=ca-key.pem",
		"--service-cluster-ip-range=10.96.0.0/24")
	harness.WaitFor(k.t, "the API server is ready", func() bool { return !server.Running() || k.call("GET", k.url+"/readyz", "", nil) })
	if !server.Running() {
		k.t.Fatal("the API server has exited")
	}
	start("kube-controller-manager", "--kubeconfig", config, "--secure-port=0", "--leader-elect=false",
		"--controllers=statefulset,job,serviceaccount,garbagecollector")
}

// call sends a request, decodes the response, and reports whether it succeeded.
func (k *kubelet) call(method, url, body string, response any) bool {
	req, err := http.NewRequestWithContext(k.ctx, method, url, strings.NewReader(body))
	must(k.t, err)
	if strings.HasPrefix(url, k.url) {
		req.Header = http.Header{"Authorization": {"Bearer " + k.token}, "Content-Type": {"application/merge-patch+json"}}
	}
	resp, err := k.http.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return err == nil && resp.StatusCode == http.StatusOK && (response == nil || json.Unmarshal(data, response) == nil)
}

func (k *kubelet) resource(path string) string { return k.url + "/api/v1/namespaces/sheaf/" + path }

func (k *kubelet) waitFor(desc string, cond func() bool) {
	k.t.Helper()
	harness.WaitFor(k.t, desc, func() bool { k.sync(); return cond() })
	k.t.Log(desc)
}

// find returns the pods that are not deleted, have the prefix in their name, and are in a state.
func (k *kubelet) find(prefix, state string) []*runningPod {
	return slices.DeleteFunc(slices.Collect(maps.Values(k.pods)), func(p *runningPod) bool {
		return p.deleted || p.state != state || !strings.HasPrefix(p.Metadata.Name, prefix)
	})
}

func (k *kubelet) sync() {
	var list struct{ Items []pod }
	if !k.call("GET", k.resource("pods"), "", &list) {
		return
	}
	for uid, p := range k.pods { // first, so that the successor finds its volume free
		if !p.deleted && !slices.ContainsFunc(list.Items, func(q pod) bool { return q.Metadata.UID == uid }) {
			k.stop(p)
		}
	}
	for _, p := range list.Items {
		if k.pods[p.Metadata.UID] == nil {
			k.pods[p.Metadata.UID] = &runningPod{pod: p, machine: k.network.NewMachine(fmt.Sprint("pod", len(k.pods)))}
		}
	}
	k.writeHosts()
	for _, item := range list.Items {
		if p := k.pods[item.Metadata.UID]; p.task != nil || k.start(p) {
			k.report(p)
		}
	}
}

func (k *kubelet) stop(p *runningPod) {
	if p.deleted = true; p.task == nil {
		return
	}
	exited, err := p.task.Wait(k.ctx)
	must(k.t, err)
	_ = p.task.Kill(k.ctx, syscall.SIGTERM) // it may have exited
	if code := (<-exited).ExitCode(); code != 0 && p.state != "failed" {
		k.t.Errorf("%s: got exit code %d after SIGTERM, want 0", p.Metadata.Name, code)
	}
}

// writeHosts resolves each service to the pods that it selects.
func (k *kubelet) writeHosts() {
	var services struct {
		Items []struct {
			Metadata struct{ Name string }
			Spec     struct{ Selector map[string]string }
		}
	}
	if !k.call("GET", k.resource("services"), "", &services) {
		return
	}
	var lines []string
	for _, s := range services.Items {
		for _, p := range k.pods {
			if !p.deleted && p.Metadata.Labels["app"] == s.Spec.Selector["app"] {
				lines = append(lines, fmt.Sprintf("%s %s.sheaf.svc %s.%[2]s.sheaf.svc\n",
					p.machine.Address, s.Metadata.Name, p.Metadata.Name))
			}
		}
	}
	slices.Sort(lines)
	if old, _ := os.ReadFile(filepath.Join(k.dir, "hosts")); string(old) != strings.Join(lines, "") {
		harness.WriteFile(k.t, filepath.Join(k.dir, "hosts"), strings.Join(lines, ""))
	}
}

func (k *kubelet) report(p *runningPod) {
	status, err := p.task.Status(k.ctx)
	must(k.t, err)
	state, phase, ready := "ready", "Running", "True"
	switch probe := p.Spec.Containers[0].ReadinessProbe; {
	case status.Status == containerd.Stopped && status.ExitStatus != 0:
		state, phase, ready = "failed", "Failed", "False"
	case status.Status == containerd.Stopped:
		state, phase, ready = "done", "Succeeded", "False"
	case probe != nil && !k.call("GET", fmt.Sprintf("https://%s:7610%s", p.machine.Address, probe.HTTPGet.Path), "", nil):
		state, ready = "unready", "False"
	}
	patch := fmt.Sprintf(`{"status": {"phase": %q, "conditions": [{"type": "Ready", "status": %q}]}}`, phase, ready)
	if state != p.state && k.call("PATCH", k.resource("pods/"+p.Metadata.Name+"/status"), patch, nil) {
		p.state = state
	}
}

// start starts a pod, unless one of its volumes does not exist yet. No pod gets capabilities: the manifests drop them all.
func (k *kubelet) start(p *runningPod) bool {
	c, dir := p.Spec.Containers[0], filepath.Join(k.dir, p.Metadata.UID)
	mounts := []specs.Mount{
		{Type: "cgroup", Source: "cgroup", Destination: "/sys/fs/cgroup", Options: []string{"ro"}},
		{Type: "bind", Source: filepath.Join(k.dir, "hosts"), Destination: "/etc/hosts", Options: []string{"rbind", "ro"}},
	}
	for _, m := range c.VolumeMounts {
		named := slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == m.Name })
		source, mode := k.volume(dir, p.Spec.Volumes[named], p.Spec.SecurityContext.FSGroup)
		if source == "" {
			return false
		}
		mounts = append(mounts, specs.Mount{Type: "bind", Source: source, Destination: m.MountPath, Options: []string{"rbind", mode}})
	}
	env := []string{"PATH=/usr/bin:/bin"}
	for _, e := range c.Env {
		fields := map[string]string{"metadata.name": p.Metadata.Name, "status.podIP": p.machine.Address.String()}
		env = append(env, e.Name+"="+cmp.Or(e.Value, fields[e.ValueFrom.FieldRef.FieldPath]))
	}
	args := slices.Concat(c.Command, c.Args)
	if len(args) == 0 {
		args = []string{"/usr/bin/agent", "start", "-config", "/etc/sheaf.d"} // as in packaging/image
	}
	opts := []oci.SpecOpts{
		oci.WithRootFSPath(k.rootFS(dir, p)), oci.WithProcessArgs(args...), oci.WithEnv(env), oci.WithHostname(p.Metadata.Name),
		oci.WithoutRunMount, oci.WithMounts(mounts), oci.WithCapabilities(nil), seccomp.WithDefaultProfile(),
		oci.WithUIDGID(p.Spec.SecurityContext.RunAsUser, p.Spec.SecurityContext.RunAsGroup),
		oci.WithLinuxNamespace(specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: "/run/netns/" + p.machine.Name}),
	}
	if c.SecurityContext.ReadOnlyRootFilesystem {
		opts = append(opts, oci.WithRootFSReadonly())
	}
	if limits := c.Resources.Limits; limits != nil {
		var cores, gib int64
		_, err := fmt.Sscanf(limits["cpu"]+" "+limits["memory"], "%d %dGi", &cores, &gib)
		must(k.t, err)
		opts = append(opts, oci.WithCPUCFS(cores*100_000, 100_000), oci.WithMemoryLimit(uint64(gib)<<30))
	}
	container, err := k.runtime.NewContainer(k.ctx, p.Metadata.UID, containerd.WithNewSpec(opts...))
	must(k.t, err)
	p.log = filepath.Join(dir, "log")
	p.task, err = container.NewTask(k.ctx, cio.LogFile(p.log))
	must(k.t, err)
	k.t.Cleanup(func() {
		_, _ = p.task.Delete(k.ctx, containerd.WithProcessKill)
		if k.t.Failed() {
			k.t.Logf("log of %s:\n%s", p.Metadata.Name, harness.ReadFile(k.t, p.log))
		}
	})
	must(k.t, p.task.Start(k.ctx))
	return true
}

// rootFS creates the files of a pod's image: the agent alone, or, in the user's image, with busybox.
func (k *kubelet) rootFS(dir string, p *runningPod) string {
	c, root := p.Spec.Containers[0], filepath.Join(dir, "root")
	must(k.t, os.MkdirAll(filepath.Join(root, "usr/bin"), 0o755))
	must(k.t, os.Link(harness.Binary, filepath.Join(root, "usr/bin/agent")))
	if !strings.HasPrefix(c.Image, "ghcr.io/sheaf-run/agent:") {
		image := containerdtest.Busybox(k.t)
		if c.Resources.Limits["nvidia.com/gpu"] != "" {
			image.Files["usr/bin/nvidia-smi"] = []byte(k.smi)
		}
		must(k.t, os.Mkdir(filepath.Join(root, "bin"), 0o755))
		for name, data := range image.Files {
			must(k.t, os.WriteFile(filepath.Join(root, name), data, 0o755))
		}
		for name, target := range image.Links {
			must(k.t, os.Symlink(target, filepath.Join(root, name)))
		}
	}
	return root
}

// volume prepares a volume, and returns its directory and "ro" or "rw". The directory is empty if the volume's object is missing.
func (k *kubelet) volume(podDir string, v volume, group uint32) (dir, mode string) {
	dir = filepath.Join(podDir, "volumes", v.Name)
	if v.PersistentVolumeClaim != nil {
		dir = filepath.Join(k.dir, "claims", v.PersistentVolumeClaim.ClaimName)
	}
	must(k.t, os.MkdirAll(dir, 0o755))
	must(k.t, os.Chmod(dir, 0o777))
	var secret struct{ Data map[string][]byte }
	var config struct{ Data map[string]string }
	switch {
	case v.EmptyDir != nil || v.PersistentVolumeClaim != nil:
		return dir, "rw"
	case v.Secret == nil && v.ConfigMap == nil:
		k.t.Fatalf("got volume %s of another kind, want none of the node", v.Name)
	case v.Secret != nil && !k.call("GET", k.resource("secrets/"+v.Secret.SecretName), "", &secret),
		v.ConfigMap != nil && !k.call("GET", k.resource("configmaps/"+v.ConfigMap.Name), "", &config):
		return "", ""
	}
	source, files := cmp.Or(v.Secret, v.ConfigMap), map[string]string{}
	maps.Copy(files, config.Data)
	for name, data := range secret.Data {
		if source.Items == nil {
			files[name] = string(data)
		}
	}
	for _, item := range source.Items {
		files[item.Path] = string(secret.Data[item.Key])
	}
	must(k.t, os.RemoveAll(dir))
	for name, data := range files { // symlinks into a hidden directory, as a kubelet makes them
		harness.WriteFile(k.t, filepath.Join(dir, "..data", name), data)
		must(k.t, os.Chmod(filepath.Join(dir, "..data", name), source.DefaultMode))
		must(k.t, os.Chown(filepath.Join(dir, "..data", name), 0, int(group)))
		must(k.t, os.Symlink("..data/"+name, filepath.Join(dir, name)))
	}
	return dir, "ro"
}

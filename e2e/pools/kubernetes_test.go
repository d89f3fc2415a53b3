//go:build kubernetes

package pools

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const manifests = "../../packaging/kubernetes"

// gpuJob needs the GPU of a pod.
const gpuJob = `job "gpu" {
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "test $CUDA_VISIBLE_DEVICES = GPU-1"]
    }
    resources {
      device "nvidia.com/gpu" { count = 1 }
    }
  }
}`

// operator types commands in a folder, while the kubelet works.
type operator struct {
	*kubelet
	home string
}

func (o operator) spawn(script string) *harness.Process {
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir = o.home
	return harness.StartDaemon(o.t, cmd)
}

// run runs a script that must succeed, and returns its stdout and stderr.
func (o operator) run(script string) string {
	o.t.Helper()
	p := o.spawn(script)
	o.waitFor("done: "+script, func() bool { return !p.Running() })
	if !p.State().Success() || strings.Contains(p.Log(), "PodSecurity") {
		o.t.Fatalf("got %v and\n%s\nwant success without warnings", p.State(), p.Log())
	}
	return p.Log()
}

// TestKubernetes follows docs/kubernetes.md.
func TestKubernetes(t *testing.T) {
	o := operator{startKubelet(t), harness.TempDir(t)}
	o.smi = "#!/bin/sh\ncase $1 in -L) echo 'GPU 0: Tesla T4 (UUID: GPU-1)' ;; *) echo 'GPU-1, 15360, [N/A]' ;; esac\n"
	t.Setenv("PATH", filepath.Dir(harness.Binary)+":"+os.Getenv("PATH"))
	for name, content := range map[string]string{
		"sheaf-v1-kubernetes.yaml": harness.ReadFile(t, manifests, "sheaf.yaml"), "gpu.hcl": gpuJob, "in/a": "1\n", "in/b c": "1\n2\n",
		"pool.hcl": strings.NewReplacer("max = 20", "max = 1\nidle = \"10s\"", `memory: 4Gi}`, `memory: 4Gi, nvidia.com/gpu: 1}`,
			"# device", "device", ", with nvidia.com/gpu: 1 among", " #").Replace(harness.ReadFile(t, manifests, "pool.hcl")),
	} {
		harness.WriteFile(t, filepath.Join(o.home, name), content)
	}
	_, page, _ := strings.Cut(harness.ReadFile(t, "../../docs/kubernetes.md"), "## Three servers")
	example := regexp.MustCompile("(?s)```sh\n(.*?)```\n\n```text\n…\n(.*?)```").FindStringSubmatch(page)
	if got := o.run(example[1]); !strings.HasSuffix(got, example[2]) {
		t.Errorf("got\n%s\nwant it to end with %q", got, example[2])
	}
	ready := func() {
		o.waitFor("all pods are ready", func() bool { return len(o.find("sheaf-", "ready")) == 4 })
		t.Setenv("SHEAF_ADDR", fmt.Sprintf("https://%s:7610", o.find("sheaf-server-0", "ready")[0].machine.Address))
	}
	ready()
	t.Setenv("SHEAF_CACERT", filepath.Join(o.home, "ca.pem"))
	t.Setenv("SHEAF_TLS_SERVER_NAME", "sheaf.sheaf.svc")
	token := strings.Repeat("management", 4)
	o.run("echo " + token + " | agent acl bootstrap -")
	t.Setenv("SHEAF_TOKEN", token)
	if got := o.run(`kubectl -n sheaf get service sheaf -o jsonpath='{.spec.ports[*].targetPort}'`); got != "7610 7611" {
		t.Errorf("got service ports %q, want those of the API and of RPC", got)
	}

	// From zero to work, and back.
	o.run("agent pool apply pool.hcl")
	launcher := o.spawn("exec agent pool run kubernetes -server sheaf.sheaf.svc:7611")
	o.run(`agent run -on cluster 'in/*' -o out -- sh -c 'wc -l <"$0" >"$1"' {} {out} && agent job run gpu.hcl -o gpu-result`)
	if got := harness.ReadFile(t, o.home, "out/a") + harness.ReadFile(t, o.home, "out/b c"); got != "1\n2\n" {
		t.Errorf("got %q, want the numbers of lines", got)
	}
	o.waitFor("the pool is back at zero", func() bool { return len(o.find("", "ready")) == 4 })
	o.run("kubectl -n sheaf wait --for=condition=complete --timeout=2m jobs --all")
	must(t, launcher.Stop())
	if strings.Contains(launcher.Log(), "fail") {
		t.Errorf("got\n%s\nwant no failed launch", launcher.Log())
	}
	o.run("kubectl -n sheaf delete jobs --all --cascade=foreground && test $(kubectl -n sheaf get secrets -o name | wc -l) = 2")

	// All pods return with other addresses, and with their data. The token outlasts them.
	o.run("agent pool token kubernetes -server sheaf.sheaf.svc:7611 > join; kubectl -n sheaf delete pods --all")
	o.sync()
	ready()
	o.run("until agent job results gpu -o again; do sleep 1; done; diff -r gpu-result again")

	// A launch whose pod does not start is cancelled when its work is gone. The kubelet rests meanwhile.
	launcher = o.spawn("exec agent pool run kubernetes -server sheaf.sheaf.svc:7611")
	cancel := o.spawn(`agent job run -detach -exec -name gone -- true
until kubectl -n sheaf get jobs -o name | grep job; do sleep 0.2; done
agent job stop gone
kubectl -n sheaf wait --for=delete --timeout=2m jobs --all`)
	harness.WaitFor(t, "the launch is cancelled", func() bool { return !cancel.Running() })
	if !cancel.State().Success() {
		t.Fatalf("got %v, want the Job to be deleted", cancel.State())
	}
	must(t, launcher.Stop())

	// A pod that finds no server is reported.
	launcher = o.spawn("exec agent pool run kubernetes -server sheaf.sheaf.svc:7699")
	o.run("agent job run -detach -exec -name waits -- true")
	o.waitFor("the launch has failed", func() bool { return strings.Contains(launcher.Log(), "kubectl -n sheaf logs job/") })
	must(t, launcher.Stop())

	// The Job that KEDA would create.
	o.run(`kubectl -n sheaf create secret generic sheaf-pool --from-file=join --from-file=ca.pem --from-literal=api=$SHEAF_TOKEN`)
	harness.WriteFile(t, filepath.Join(o.home, "job.json"), kedaJob(t))
	o.run("kubectl -n sheaf create -f job.json")
	if got := o.run("agent run -on cluster in/a -- cat {}"); !strings.Contains("\n"+got, "\n1\n") {
		t.Errorf("got %q, want the file", got)
	}
	var nodes []sheaf.Node
	must(t, json.Unmarshal([]byte(o.run("agent node list -json")), &nodes))
	if !slices.ContainsFunc(nodes, func(n sheaf.Node) bool { return n.Resources.Memory == 4<<30 }) {
		t.Errorf("got nodes %+v, want one with the pod's 4 GiB", nodes)
	}
	node := o.find("keda", "ready")[0]
	o.run("kubectl -n sheaf delete job keda")
	o.waitFor("the client has left in order", func() bool { return node.deleted })
}

// kedaJob returns a Job with the specification in keda.yaml.
func kedaJob(t *testing.T) string {
	var object struct{ Spec map[string]any }
	for d := yaml.NewDecoder(bytes.NewBufferString(harness.ReadFile(t, manifests, "keda.yaml"))); object.Spec["jobTargetRef"] == nil; {
		must(t, d.Decode(&object))
	}
	spec, err := json.Marshal(object.Spec["jobTargetRef"])
	must(t, err)
	return fmt.Sprintf(`{"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "keda"}, "spec": %s}`, spec)
}

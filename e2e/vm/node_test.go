//go:build vm

package vm_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/vm"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/sheaf"
)

// vmTimeout bounds each wait in the machine: under emulation, on a busy host, everything takes long.
const vmTimeout = 10 * time.Minute

// node is a machine with the installed package.
type node struct {
	t *testing.T
	m *vm.Machine
}

// startMachine starts a machine that ends with the test.
func startMachine(t *testing.T) *vm.Machine {
	t.Helper()
	m, err := vm.Start(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// sh runs a script that must succeed, and returns its output without white space at its ends.
func (n *node) sh(script string, args ...any) string {
	n.t.Helper()
	out, code := n.try(script, args...)
	if code != 0 {
		n.t.Fatalf("exit code %d\n%s\n%s", code, fmt.Sprintf(script, args...), out)
	}
	return out
}

func (n *node) try(script string, args ...any) (out string, code int) {
	n.t.Helper()
	var output bytes.Buffer
	code, err := n.m.Run(&output, "bash", "-c", "export HOME=/root SHEAF_ADDR=http://127.0.0.1:7610; "+fmt.Sprintf(script, args...))
	if err != nil {
		n.t.Fatal(err)
	}
	return strings.TrimSpace(output.String()), code
}

// waitFor waits until a condition of bash holds.
func (n *node) waitFor(condition string, args ...any) {
	n.t.Helper()
	condition = fmt.Sprintf(condition, args...)
	if out, code := n.try("timeout %d bash -c %s", int(vmTimeout.Seconds()), quote("until "+condition+"; do sleep 0.2; done")); code != 0 {
		log, _ := n.try("journalctl --no-pager -u sheaf -o cat | tail -n 40")
		inconclusive.Fatalf(n.t, "timed out after %s waiting for: %s\n%s\nthe agent's log:\n%s", vmTimeout, condition, out, log)
	}
}

func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// write creates a file in the machine.
func (n *node) write(path, content string) {
	n.t.Helper()
	n.sh("mkdir -p %s && printf %%s %s > %s", filepath.Dir(path), quote(content), path)
}

// installAgent installs the package as docs/install.md says, and starts containerd.
func installAgent(t *testing.T) *node {
	t.Helper()
	n := &node{t, startMachine(t)}
	packages, err := filepath.Glob("../../bin/packages/sheaf_*_amd64.deb")
	if err != nil || len(packages) != 1 {
		t.Fatalf("got packages %q, %v, want one in bin/packages: run make vm-test", packages, err)
	}
	if err := n.m.Copy(packages[0], "/root/sheaf.deb"); err != nil {
		t.Fatal(err)
	}
	n.sh("apt-get install -y --no-install-recommends /root/sheaf.deb && systemctl start containerd")
	return n
}

// configure creates the keys of a single machine, and a token. An emulated agent may start slower than a client may be
// silent, so the lease is longer.
func (n *node) configure() {
	n.t.Helper()
	n.sh(`set -e; cd /etc/sheaf.d
agent tls init -dir . -days 3650
agent tls cert -dir . -server -days 3650
mv global-server-$(hostname).pem agent.pem
mv global-server-$(hostname)-key.pem agent-key.pem
(umask 077; agent gossip keygen > gossip.key)
sed -i '/^#data_dir/,$s/^#//' sheaf.hcl
sed -i 's/^  file_root/  drivers = ["exec", "wasm", "containerd"]\n  file_root/' sheaf.hcl
sed -i 's/^server {/server {\n  heartbeat {\n    lease = "3m"\n    grace = "1m"\n  }/' sheaf.hcl
systemctl enable --now sheaf`)
	n.waitFor("curl -sf $SHEAF_ADDR/readyz")
	n.sh("umask 077; mkdir -p ~/.config/sheaf; agent acl bootstrap -q > ~/.config/sheaf/token")
	n.waitFor("agent node list | grep -q 'containerd, exec, wasm'")
}

// status returns the progress of a run.
func (n *node) status(id string) (s sheaf.RunSummary) {
	n.t.Helper()
	content := n.sh("agent job status -json %s", id)
	if err := json.Unmarshal([]byte(content), &s); err != nil {
		n.t.Fatalf("%v\n%s", err, content)
	}
	return s
}

// copyProgram builds a program for each driver, copies it to the machine, and returns the config blocks.
func (n *node) copyProgram(pkg string, drivers ...string) map[string]string {
	n.t.Helper()
	name, dir := filepath.Base(pkg), n.t.TempDir()
	native := filepath.Join(dir, name)
	if err := harness.Build(native, harness.Module+"/"+pkg); err != nil {
		n.t.Fatal(err)
	}
	configs := map[string]string{}
	for _, driver := range drivers {
		from, to := native, "/srv/programs/"+name
		switch driver {
		case "exec":
			configs[driver] = fmt.Sprintf("command = %q", to)
		case "wasm":
			from, to = native+".wasm", to+".wasm"
			if err := harness.Build(from, harness.Module+"/"+pkg, "GOOS=wasip1", "GOARCH=wasm"); err != nil {
				n.t.Fatal(err)
			}
			configs[driver] = fmt.Sprintf("module = %q", to)
		case "containerd":
			program, err := os.ReadFile(native)
			if err != nil {
				n.t.Fatal(err)
			}
			from = containerdtest.DockerArchive(n.t, containerdtest.Image{Ref: "sheaf.test/" + name + ":1",
				Files: map[string][]byte{"bin/" + name: program}, Entrypoint: []string{"/bin/" + name}})
			to += ".tar"
			configs[driver] = fmt.Sprintf("image = %q", "docker-archive:"+to)
		}
		if err := n.m.Copy(from, to); err != nil {
			n.t.Fatal(err)
		}
	}
	return configs
}

// goSource copies a part of Go's source to a directory of the machine.
func (n *node) goSource(part, to string) {
	n.t.Helper()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		n.t.Fatal(err)
	}
	if err := n.m.CopyDir(context.Background(), filepath.Join(strings.TrimSpace(string(root)), "src", part), to); err != nil {
		n.t.Fatal(err)
	}
}

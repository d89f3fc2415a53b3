package devices

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	specs "tags.cncf.io/container-device-interface/specs-go"

	"github.com/sheaf-run/agent/sheaf"
)

func write(t *testing.T, path, data string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(data), 0o644); err != nil {
		t.Fatal(err)
	}
}

// newTestReader returns a reader of an empty directory, on a machine without cards, and its log.
func newTestReader(t *testing.T) (r *Reader, dir string, log *bytes.Buffer) {
	log = &bytes.Buffer{}
	dir = t.TempDir()
	r = New([]string{filepath.Join(dir, "missing"), dir}, slog.New(slog.NewTextHandler(log, nil)))
	r.root = filepath.Join(dir, "root")
	r.smi = func(context.Context, ...string) (string, error) { return "", os.ErrNotExist }
	return r, dir, log
}

const example = `cdiVersion: "0.6.0"
kind: example.com/gpu
annotations: {model: "Example; 100", memory: 1GiB}
containerEdits: {env: [EXAMPLE=yes, WHICH=none]}
devices:
- name: "10"
  containerEdits: {env: [WHICH=10], deviceNodes: [{path: /dev/x, hostPath: /dev/full}]}
- name: "2"
  annotations: {example.com/memory: 2GiB}
  containerEdits: {env: [WHICH=2], deviceNodes: [{path: /dev/x, hostPath: /dev/null}]}
- name: uuid-of-2
  containerEdits: {env: [WHICH=2], deviceNodes: [{path: /dev/x, hostPath: /dev/null}]}
- name: broken
  containerEdits: {deviceNodes: [{path: /dev/no-such-device}]}
- name: all
  containerEdits: {env: [WHICH=all]}
`

func TestInventory(t *testing.T) {
	r, dir, _ := newTestReader(t)
	write(t, filepath.Join(dir, "example.yaml"), example)
	v := r.Read(t.Context())
	attrs := v.Attributes()
	if got, want := attrs[sheaf.DevicesAttribute], "1 example.com/gpu 1GiB Example 100; 1 example.com/gpu 2GiB Example 100"; got != want {
		t.Errorf("got devices %q, want %q", got, want)
	}
	if got, want := attrs[sheaf.UnhealthyDevicesAttribute], "example.com/gpu=broken: /dev/no-such-device does not exist"; got != want {
		t.Errorf("got unhealthy devices %q, want %q", got, want)
	}
	list := v.Healthy()
	if len(list) != 2 || !slices.Equal(list[0].Names, []string{"example.com/gpu=2", "example.com/gpu=uuid-of-2"}) {
		t.Fatalf("got healthy devices %v, want 2, the first with two names", list)
	}
	got, err := v.Edits(append(list[0].Names, list[1].Names...))
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"EXAMPLE=yes", "WHICH=10", "SHEAF_DEVICES=example.com/gpu=2,example.com/gpu=10"}; !slices.Equal(got.Env, want) {
		t.Errorf("got variables %v, want %v", got.Env, want)
	}
	var edits specs.ContainerEdits
	if err := json.Unmarshal(got.EditsJson, &edits); err != nil || len(edits.DeviceNodes) != 2 ||
		edits.DeviceNodes[1].HostPath != "/dev/full" {
		t.Errorf("got container edits %s (%v), want two device nodes", got.EditsJson, err)
	}
	if _, err := v.Edits([]string{"example.com/gpu=7"}); err == nil {
		t.Error("got edits for a missing device, want an error")
	}
}

// TestChanges: devices vanish with their specification or device file, and return with it. Errors are logged once.
func TestChanges(t *testing.T) {
	r, dir, log := newTestReader(t)
	file, node := filepath.Join(dir, "x.json"), filepath.Join(dir, "node")
	data := `{"cdiVersion": "0.5.0", "kind": "example.com/card", "devices": [{"name": "a", "containerEdits": {"deviceNodes": [{"path": "` +
		node + `"}]}}]}`
	write(t, filepath.Join(dir, "odd.json"),
		`{"cdiVersion": "0.5.0", "kind": "example.com/x", "devices": [{"name": "a", "containerEdits": {"mounts": [null]}}]}`)
	if n := len(r.Read(t.Context()).Healthy()); n != 0 {
		t.Fatalf("got %d devices, want none", n)
	}
	for _, step := range []struct {
		name   string
		change func()
		works  int // -1: nothing has changed
	}{
		{"nothing", func() {}, -1},
		{"a specification without its device file", func() { write(t, file, data) }, 0},
		{"the file", func() { write(t, node, "") }, 1},
		{"nothing again", func() {}, -1},
		{"another file", func() { write(t, filepath.Join(dir, "notes.txt"), "") }, 1},
		{"a syntax error", func() { write(t, file, data[:50]) }, 0},
		{"the same error", func() { write(t, filepath.Join(dir, "notes.txt"), "more") }, 0},
		{"the specification", func() { write(t, file, data) }, 1},
		{"the same device again", func() { write(t, filepath.Join(dir, "y.yaml"), data) }, 0},
		{"once", func() { _ = os.Remove(filepath.Join(dir, "y.yaml")) }, 1},
		{"no specification", func() { _ = os.Remove(file) }, 0},
	} {
		step.change()
		v := r.Poll(t.Context())
		switch {
		case v == nil && step.works >= 0:
			t.Errorf("%s: got no change, want one", step.name)
		case v != nil && len(v.Healthy()) != step.works:
			t.Errorf("%s: got %d healthy devices, want %d", step.name, len(v.Healthy()), step.works)
		}
	}
	if n := strings.Count(log.String(), "x.json error="); n != 1 {
		t.Errorf("got %d warnings, want 1:\n%s", n, log)
	}
}

// nvidia is a specification as NVIDIA's tool writes it for two cards, the second of which is divided into two MIG instances.
const nvidia = `{"cdiVersion": "0.5.0", "kind": "nvidia.com/gpu", "containerEdits": {"env": ["NVIDIA_VISIBLE_DEVICES=void"]}, "devices": [
 {"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia0", "hostPath": "/dev/null"}]}},
 {"name": "GPU-aaa", "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia0", "hostPath": "/dev/null"}]}},
 {"name": "1", "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia1", "hostPath": "/dev/zero"}]}},
 {"name": "1:0", "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia1", "hostPath": "/dev/zero"},
   {"path": "/dev/cap1", "hostPath": "/dev/full"}]}},
 {"name": "1:1", "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia1", "hostPath": "/dev/zero"},
   {"path": "/dev/cap2", "hostPath": "/dev/random"}]}},
 {"name": "all", "containerEdits": {"deviceNodes": [{"path": "/dev/nvidia0", "hostPath": "/dev/null"}]}}]}`

func TestNVIDIA(t *testing.T) {
	r, dir, log := newTestReader(t)
	write(t, filepath.Join(dir, "nvidia.json"), nvidia)
	write(t, r.root+"/proc/driver/nvidia/gpus/0000:07:00.0/information",
		"Model: \t\t NVIDIA A100-SXM4-40GB\nIRQ:   \t\t 232\nGPU UUID: \t GPU-aaa\nBus Location: \t 0000:07:00.0\nDevice Minor: \t 0\n")
	responsive := true
	r.smi = func(_ context.Context, args ...string) (string, error) {
		switch {
		case !responsive:
			return "", errors.New("timed out")
		case args[0] == "-L":
			return "GPU 0: NVIDIA A100-SXM4-40GB (UUID: GPU-aaa)\nGPU 1: NVIDIA A100-SXM4-40GB (UUID: GPU-bbb)\n" +
				"  MIG 3g.20gb     Device  0: (UUID: MIG-ccc)\n  MIG 1g.5gb      Device  1: (UUID: MIG-ddd)\n", nil
		}
		return "GPU-aaa, 40960, Disabled\nGPU-bbb, 40960, Enabled\n", nil
	}
	const want = "1 nvidia.com/gpu 5GiB NVIDIA A100-SXM4-40GB MIG 1g.5gb; " +
		"1 nvidia.com/gpu 20GiB NVIDIA A100-SXM4-40GB MIG 3g.20gb; " +
		"1 nvidia.com/gpu 40GiB NVIDIA A100-SXM4-40GB"
	v := r.Read(t.Context())
	if got := v.Attributes()[sheaf.DevicesAttribute]; got != want {
		t.Errorf("got devices %q, want %q", got, want)
	}
	got, err := v.Edits([]string{"nvidia.com/gpu=0", "nvidia.com/gpu=GPU-aaa", "nvidia.com/gpu=1:1"})
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"NVIDIA_VISIBLE_DEVICES=void", "SHEAF_DEVICES=nvidia.com/gpu=0,nvidia.com/gpu=1:1", "CUDA_DEVICE_ORDER=PCI_BUS_ID",
		"CUDA_VISIBLE_DEVICES=GPU-aaa,MIG-ddd"}; !slices.Equal(got.Env, want) {
		t.Errorf("got variables %v, want %v", got.Env, want)
	}
	if _, err := v.Edits([]string{"nvidia.com/gpu=1"}); err == nil {
		t.Error("got edits for a whole card in MIG mode, want an error")
	}
	responsive = false
	if got := r.Read(t.Context()).Attributes()[sheaf.DevicesAttribute]; !strings.Contains(got,
		"1 nvidia.com/gpu 40GiB NVIDIA A100-SXM4-40GB") {
		t.Errorf("while nvidia-smi hangs: got devices %q, want the last known memory", got)
	}
	if !strings.Contains(log.String(), "timed out") {
		t.Errorf("got no warning, want one:\n%s", log)
	}
}

// TestKernelDrivers reads the model and memory of cards whose driver is part of the kernel.
func TestKernelDrivers(t *testing.T) {
	r, dir, _ := newTestReader(t)
	write(t, filepath.Join(dir, "amd.json"),
		`{"cdiVersion": "0.6.0", "kind": "amd.com/gpu",
		"devices": [{"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/dri/renderD128"}]}}]}`)
	write(t, r.root+"/sys/class/drm/renderD128/device/product_name", "AMD Instinct MI300X\n")
	write(t, r.root+"/sys/class/drm/renderD128/device/mem_info_vram_total", "206141652992\n")
	d := r.Read(t.Context()).devices[0]
	if d.Model != "AMD Instinct MI300X" || d.Memory != 206141652992 {
		t.Errorf("got %+v, want the model and memory from sysfs", d.NodeDevice)
	}
}

func TestNaturalOrder(t *testing.T) {
	names := []string{"x=GPU-1", "x=10", "x=2:0", "x=2", "x=1:10", "x=1:9", "x=0"}
	slices.SortFunc(names, naturalOrder)
	if want := []string{"x=0", "x=1:9", "x=1:10", "x=2", "x=2:0", "x=10", "x=GPU-1"}; !slices.Equal(names, want) {
		t.Errorf("got %v, want %v", names, want)
	}
}

package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// healthyNames returns the short names of the devices that work.
func healthyNames(v *Inventory) string {
	var names []string
	for _, d := range v.Healthy() {
		names = append(names, shortName(d.Names[0]))
	}
	return strings.Join(names, " ")
}

// TestSpecificationVersions: every version of CDI is read, and the node's description names a file that is not.
func TestSpecificationVersions(t *testing.T) {
	for _, version := range []string{"0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "1.0.0", "1.1.0", "9.0.0"} {
		r, dir, _ := newTestReader(t)
		write(t, filepath.Join(dir, "x.yaml"),
			fmt.Sprintf(`{cdiVersion: %q, kind: example.com/gpu, devices: [{name: a, containerEdits: {env: [A=b]}}]}`, version))
		v := r.Read(t.Context())
		reason := v.Attributes()[sheaf.UnhealthyDevicesAttribute]
		if version == "9.0.0" && (!strings.Contains(reason, "x.yaml") || !strings.Contains(reason, version)) {
			t.Errorf("%s: got the reason %q, want the file and its version", version, reason)
		} else if version != "9.0.0" && healthyNames(v) != "a" {
			t.Errorf("%s: got devices %q (%s), want a", version, healthyNames(v), reason)
		}
	}
}

// TestMissingFiles: a device works only while every file exists that its container needs, be it the device's own or shared.
func TestMissingFiles(t *testing.T) {
	for _, c := range []struct {
		edit   string
		needed bool
	}{
		{`deviceNodes: [{path: FILE}]`, true},
		{`deviceNodes: [{path: /dev/x, hostPath: FILE}]`, true},
		{`mounts: [{hostPath: FILE, containerPath: /lib/libcuda.so.550.54, options: [ro, nosuid, nodev, bind]}]`, true},
		{`mounts: [{hostPath: FILE, containerPath: /lib/x}]`, true},
		{`hooks: [{hookName: createContainer, path: FILE}]`, true},
		{`mounts: [{hostPath: FILE, containerPath: /scratch, type: tmpfs}]`, false},
		{`hooks: [{hookName: startContainer, path: FILE}]`, false},
	} {
		for _, layout := range []string{
			`containerEdits: {EDIT}, devices: [{name: a, containerEdits: {env: [A=b]}}]`, `devices: [{name: a, containerEdits: {EDIT}}]`,
		} {
			r, dir, _ := newTestReader(t)
			file := filepath.Join(t.TempDir(), "file")
			data := strings.ReplaceAll(strings.ReplaceAll(layout, "EDIT", c.edit), "FILE", file)
			write(t, filepath.Join(dir, "x.yaml"), `{cdiVersion: "0.6.0", kind: example.com/gpu, `+data+`}`)
			write(t, file, "")
			if got := healthyNames(r.Read(t.Context())); got != "a" {
				t.Fatalf("%s: got devices %q, want a", data, got)
			}
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			v := r.Poll(t.Context())
			if got := v != nil && healthyNames(v) == "" &&
				strings.Contains(v.Attributes()[sheaf.UnhealthyDevicesAttribute], file); got != c.needed {
				t.Errorf("%s without the file: got unhealthy = %v, want %v", data, got, c.needed)
			}
			write(t, file, "")
			if v := r.Poll(t.Context()); c.needed && (v == nil || healthyNames(v) != "a") {
				t.Errorf("%s with the file again: got no device, want a", data)
			}
		}
	}
}

// fakeSMI puts an nvidia-smi into PATH. The result sets what -L prints, and the exit code.
func fakeSMI(t *testing.T, r *Reader, memory string) func(list string, code int) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	r.smi = runSMI
	return func(list string, code int) {
		script := fmt.Sprintf("#!/bin/sh\nif [ \"$1\" = -L ]; then echo '%s'; else echo '%s'; fi\nexit %d\n", list, memory, code)
		if err := os.WriteFile(filepath.Join(bin, "nvidia-smi"), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLostCard: a card that breaks while no file changes gets no more tasks, and returns when it works again.
func TestLostCard(t *testing.T) {
	r, dir, _ := newTestReader(t)
	var devices, lines []string
	for i, host := range []string{"null", "zero", "full"} {
		devices = append(devices,
			fmt.Sprintf(`{name: "%d", containerEdits: {deviceNodes: [{path: /dev/nvidia%d, hostPath: /dev/%s}]}}`, i, i, host))
		lines = append(lines, fmt.Sprintf("GPU %d: NVIDIA L4 (UUID: GPU-%d)\n", i, i))
		write(t, fmt.Sprintf("%s/proc/driver/nvidia/gpus/0000:%da:00.0/information", r.root, i),
			fmt.Sprintf("Model: \t NVIDIA L4\nGPU UUID: \t GPU-%d\nDevice Minor: \t %d\n", i, i))
	}
	write(t, filepath.Join(dir, "nvidia.yaml"), `{cdiVersion: "0.5.0", kind: nvidia.com/gpu, devices: [`+strings.Join(devices, ",")+`]}`)
	smi, healthy := fakeSMI(t, r, "GPU-0, 23034, [N/A]\nGPU-1, 23034, [N/A]\nGPU-2, 23034, [N/A]"), strings.Join(lines, "")
	smi(healthy, 0)
	v := r.Read(t.Context())
	check := func(list string, code int) {
		smi(list, code)
		r.checkAt = time.Now()
		if changed := r.Poll(t.Context()); changed != nil {
			v = changed
		}
	}
	const lost = "Unable to determine the device handle for GPU"
	for _, c := range []struct {
		list string
		code int
		want string
	}{
		{lost + " 0000:1A:00.0: GPU is lost.  Reboot the system to recover this GPU", 15, "0 2"},
		{lines[0] + lost + "1: 0000:1A:00.0: Unknown Error\n" + lines[2], 255, "0 2"},
		{lines[0] + lines[1] + lost + " 00000000:2A:00.0: Unknown Error", 0, "0 1"},
		{lines[1] + lines[2], 15, "1 2"},
		{lines[1] + lines[2], 255, "1 2"},
		{"", 15, ""},
		{"Failed to initialize NVML: Driver/library version mismatch", 18, ""},
		{healthy + "WARNING: infoROM is corrupted at gpu 0000:1A:00.0", 14, "0 1 2"},
		{"Insufficient Permissions", 4, "0 1 2"},
	} {
		check(c.list, c.code)
		reason := v.Attributes()[sheaf.UnhealthyDevicesAttribute]
		if got := healthyNames(v); got != c.want || (reason == "") != (got == "0 1 2") {
			t.Errorf("%q with exit code %d: got devices %q (%s), want %q", c.list, c.code, got, reason, c.want)
		}
		check(healthy, 0)
		if got, want := v.Attributes()[sheaf.DevicesAttribute], "3 nvidia.com/gpu 23034MiB NVIDIA L4"; got != want {
			t.Errorf("after %q: got %q, want %q", c.list, got, want)
		}
	}
}

// TestOnlyAll: on WSL 2 NVIDIA's tool writes one device, "all", and CUDA knows no GPU of that name.
func TestOnlyAll(t *testing.T) {
	r, dir, _ := newTestReader(t)
	write(t, filepath.Join(dir, "nvidia.yaml"),
		`{cdiVersion: "0.5.0", kind: nvidia.com/gpu, devices: [
{name: all, containerEdits: {deviceNodes: [{path: /dev/dxg, hostPath: /dev/null}]}}]}`)
	fakeSMI(t, r, "GPU-a, 24564, [N/A]")("GPU 0: NVIDIA GeForce RTX 4090 (UUID: GPU-a)", 0)
	v := r.Read(t.Context())
	if got, want := v.Attributes()[sheaf.DevicesAttribute], "1 nvidia.com/gpu 24564MiB NVIDIA GeForce RTX 4090"; got != want {
		t.Errorf("got devices %q, want %q", got, want)
	}
	got, err := v.Edits([]string{"nvidia.com/gpu=all"})
	if want := []string{"SHEAF_DEVICES=nvidia.com/gpu=all"}; err != nil || !slices.Equal(got.Env, want) {
		t.Errorf("got variables %v, %v, want %v", got.GetEnv(), err, want)
	}
}

// TestAMD: amd-ctk writes no variables, and ROCm numbers GPUs in the order of the compute driver.
func TestAMD(t *testing.T) {
	for _, c := range []struct {
		name string
		ids  []uint64 // of renderD129 and renderD128, in the driver's order
		want string
	}{
		{"unique IDs", []uint64{0xabc, 0xdeadbeefdeadbeef}, "GPU-deadbeefdeadbeef,GPU-0000000000000abc"},
		{"no IDs", []uint64{0, 0}, "1,0"},
		{"partitions of one card", []uint64{7, 7}, "1,0"},
		{"no topology", nil, "0,1"},
	} {
		r, dir, _ := newTestReader(t)
		write(t, filepath.Join(dir, "amd.yaml"), `{cdiVersion: "0.6.0", kind: amd.com/gpu, devices: [
{name: "0", containerEdits: {deviceNodes: [{path: /dev/dri/renderD128, hostPath: /dev/null}, {path: /dev/kfd, hostPath: /dev/full}]}},
{name: "1", containerEdits: {deviceNodes: [{path: /dev/dri/renderD129, hostPath: /dev/zero}, {path: /dev/kfd, hostPath: /dev/full}]}}]}`)
		nodes := r.root + "/sys/class/kfd/kfd/topology/nodes/"
		write(t, nodes+"0/properties", "cpu_cores_count 64\nsimd_count 0\ndrm_render_minor 0\n")
		for i, id := range c.ids {
			write(t, fmt.Sprint(nodes, 9+i, "/properties"), fmt.Sprintf("simd_count 304\ndrm_render_minor %d\nunique_id %d\n", 129-i, id))
		}
		got, err := r.Read(t.Context()).Edits([]string{"amd.com/gpu=0", "amd.com/gpu=1"})
		if err != nil || !slices.Contains(got.Env, "ROCR_VISIBLE_DEVICES="+c.want) {
			t.Errorf("%s: got %v, %v, want ROCR_VISIBLE_DEVICES=%s", c.name, got.GetEnv(), err, c.want)
		}
		if strings.Contains(string(got.GetEditsJson()), "ROCR") {
			t.Errorf("%s: got the variable in a container, which sees only its own GPUs, want none", c.name)
		}
	}
}

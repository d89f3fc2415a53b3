package devices

import (
	"path/filepath"
	"slices"
	"testing"
)

// restrict restricts a reader by an environment with one variable, which may be unset.
func restrict(r *Reader, variable, value string) {
	env := map[string]string{variable: value}
	switch value {
	case "unset":
		env = nil
	case "unset by Slurm":
		env = map[string]string{"SLURM_JOB_ID": "7"}
	}
	r.Restrict(func(name string) (string, bool) {
		value, isSet := env[name]
		return value, isSet
	})
}

// TestAllocatedCards: a client offers the cards of its allocation, with or without a specification.
func TestAllocatedCards(t *testing.T) {
	const list = "GPU 0: NVIDIA L4 (UUID: GPU-aa11)\nGPU 1: NVIDIA L4 (UUID: GPU-bb22)\n" +
		"GPU 2: NVIDIA A100 (UUID: GPU-cc33)\n  MIG 3g.20gb Device 0: (UUID: MIG-dd44)\n"
	for _, specified := range []bool{false, true} {
		for visible, want := range map[string]string{
			"unset": "0 1 2:0", "unset by Slurm": "", "": "", "-1": "", "NoDevFiles": "",
			"1": "1", "1, 0": "0 1", "GPU-bb": "1", "MIG-dd44": "2:0", "7": "",
		} {
			r, dir, _ := newTestReader(t)
			fakeSMI(t, r, "GPU-aa11, 23034, [N/A]\nGPU-bb22, 23034, [N/A]\nGPU-cc33, 40960, Enabled")(list, 0)
			if specified {
				write(t, filepath.Join(dir, "nvidia.yaml"), `{cdiVersion: "0.5.0", kind: nvidia.com/gpu, devices: [
					{name: "0", containerEdits: {env: [N=0]}}, {name: "1", containerEdits: {env: [N=1]}},
					{name: "2:0", containerEdits: {env: [N=2]}}]}`)
			}
			r.Discover()
			restrict(r, cudaVariable, visible)
			v := r.Read(t.Context())
			if got := healthyNames(v); got != want {
				t.Errorf("CUDA_VISIBLE_DEVICES=%s, specified %v: got %q, want %q", visible, specified, got, want)
			}
			if want != "1" {
				continue
			}
			if edits, err := v.Edits([]string{"nvidia.com/gpu=1"}); err != nil ||
				!slices.Contains(edits.Env, "CUDA_VISIBLE_DEVICES=GPU-bb22") {
				t.Errorf("got %v, %v; want the card's UUID in CUDA_VISIBLE_DEVICES", edits, err)
			}
		}
	}
}

// TestAllocatedAMDCards: tasks got the cards of other Slurm jobs, because only NVIDIA's variable was read.
func TestAllocatedAMDCards(t *testing.T) {
	for visible, want := range map[string]string{"unset": "0 1", "unset by Slurm": "", "0": "1", "1": "0", "GPU-0000000000000abc": "1"} {
		r, dir, _ := newTestReader(t)
		write(t, filepath.Join(dir, "amd.yaml"), `{cdiVersion: "0.6.0", kind: amd.com/gpu, devices: [
			{name: "0", containerEdits: {deviceNodes: [{path: /dev/dri/renderD128, hostPath: /dev/null}]}},
			{name: "1", containerEdits: {deviceNodes: [{path: /dev/dri/renderD129, hostPath: /dev/zero}]}}]}`)
		nodes := r.root + "/sys/class/kfd/kfd/topology/nodes/"
		write(t, nodes+"1/properties", "simd_count 304\ndrm_render_minor 129\nunique_id 2748\n")
		write(t, nodes+"2/properties", "simd_count 304\ndrm_render_minor 128\nunique_id 7\n")
		restrict(r, rocmVariable, visible)
		if got := healthyNames(r.Read(t.Context())); got != want {
			t.Errorf("ROCR_VISIBLE_DEVICES=%s: got %q, want %q", visible, got, want)
		}
	}
}

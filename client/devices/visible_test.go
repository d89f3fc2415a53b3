package devices

import (
	"path/filepath"
	"slices"
	"testing"
)

// TestAllocatedCards: a transient client offers the cards of its allocation, with or without a specification.
func TestAllocatedCards(t *testing.T) {
	const list = "GPU 0: NVIDIA L4 (UUID: GPU-aa11)\nGPU 1: NVIDIA L4 (UUID: GPU-bb22)\n" +
		"GPU 2: NVIDIA A100 (UUID: GPU-cc33)\n  MIG 3g.20gb Device 0: (UUID: MIG-dd44)\n"
	for _, specified := range []bool{false, true} {
		for visible, want := range map[string]string{
			"unset": "0 1 2:0", "": "", "-1": "", "NoDevFiles": "", "1": "1", "1, 0": "0 1", "GPU-bb": "1", "MIG-dd44": "2:0", "7": "",
		} {
			r, dir, _ := newTestReader(t)
			fakeSMI(t, r, "GPU-aa11, 23034, [N/A]\nGPU-bb22, 23034, [N/A]\nGPU-cc33, 40960, Enabled")(list, 0)
			if specified {
				write(t, filepath.Join(dir, "nvidia.yaml"), `{cdiVersion: "0.5.0", kind: nvidia.com/gpu, devices: [
					{name: "0", containerEdits: {env: [N=0]}}, {name: "1", containerEdits: {env: [N=1]}},
					{name: "2:0", containerEdits: {env: [N=2]}}]}`)
			}
			if r.Discover(); visible != "unset" {
				r.Restrict(visible)
			}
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

package run

import "testing"

// TestLocalGPUs: -gpus found no card without a CDI specification, and ignored CUDA_VISIBLE_DEVICES with one.
func TestLocalGPUs(t *testing.T) {
	const fourCards = `mkdir ../bin; PATH=$PWD/../bin:$PATH; cat > ../bin/nvidia-smi <<'END'
#!/bin/sh
for i in 0 1 2 3; do
	if [ "$1" = -L ]; then echo "GPU $i: NVIDIA A100 (UUID: GPU-$i)"; else echo "GPU-$i, 40960, Disabled"; fi
done
END
		chmod +x ../bin/nvidia-smi; cards() { agent run -gpus $1 -sweep n=1..3 -- ': {n}; echo $CUDA_VISIBLE_DEVICES' | uniq; }
		`
	runScenarios(t, []scenario{
		{"without CDI", fourCards + `cards 4`, "GPU-0,GPU-1,GPU-2,GPU-3\n"},
		{"only visible cards", fourCards + `export CUDA_VISIBLE_DEVICES=3; cards 1; cards 2`, "GPU-3\n"},
	})
}

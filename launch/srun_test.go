package launch

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestStepsGetAllGPUs: srun read the allocation's variables as options, so a step got the GPUs of one task, or requested
// those of all nodes.
func TestStepsGetAllGPUs(t *testing.T) {
	for _, name := range []string{"SLURM_GPUS", "SLURM_GPUS_PER_TASK", "SLURM_NTASKS_PER_GPU", "SLURM_GPUS_PER_NODE"} {
		t.Setenv(name, "2")
	}
	fakeProgram(t, "scontrol", `case $* in *hostnames*) echo n1 ;; *) echo "Nodes=n1 CPU_IDs=0-3 GRES=gpu(IDX:0-2)" ;; esac`)
	calls := fakeProgram(t, "srun", "env | grep '^SLURM_.*GPU'")
	slurm := &Slurm{Dir: t.TempDir(), Node: Node{Token: func(context.Context) (string, error) { return "token", nil }}}
	s := &Srun{Slurm: slurm, Allocation: Allocation{ID: "7", CPUs: []int{4}}}
	name, err := s.Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	<-s.steps[0].done
	got, err := os.ReadFile(filepath.Join(slurm.Dir, name+".log"))
	if want := "SLURM_GPUS_PER_NODE=2\n"; err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if args := calls()[0]; !slices.Contains(strings.Fields(args), "--gpus=3") {
		t.Errorf("got srun %s, want --gpus=3", args)
	}
}

package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestJobsRequestTheirGPUs: any --gres counted as a request for GPUs, so tasks ran on cards that Slurm had given to others.
func TestJobsRequestTheirGPUs(t *testing.T) {
	for _, tc := range []struct{ sbatch, variable, want string }{
		{"", "", "gpu:2"},
		{"--gres=scratch:10", "", "scratch:10,gpu:2"},
		{"--gres gpumem:10", "", "gpumem:10,gpu:2"},
		{"--gres-flags=enforce-binding", "", "gpu:2"},
		{"--gres=none", "", "gpu:2"},
		{"", "scratch:10", "scratch:10,gpu:2"},
		{"", "gpu:a100:4", ""},
		{"--gres=scratch:10,gpu:a100:4", "", "scratch:10,gpu:a100:4"},
		{"-G4", "", ""},
		{"--gpus-per-node=4", "", ""},
	} {
		t.Setenv("SBATCH_GRES", tc.variable)
		s := &Slurm{Sbatch: strings.Fields(tc.sbatch)}
		s.Template.Devices = []sheaf.PoolDevice{{Kind: "nvidia.com/gpu", Count: 2}}
		if got, _ := SbatchOption(s.sbatchArgs(), "--gres", "--gres"); got != tc.want {
			t.Errorf("%+v: got --gres=%s", tc, got)
		}
	}
}

func TestStatesOfJobs(t *testing.T) {
	for j, want := range map[job]State{
		{"1", "PENDING", "short", "PartitionTimeLimit"}:            Rejected,
		{"1", "PENDING", "long,short", "PartitionTimeLimit"}:       Queued,
		{"1", "PENDING", "short", "MaxMemPerLimit"}:                Rejected,
		{"1", "PENDING", "short", "QOSNotAllowed"}:                 Rejected,
		{"1", "PENDING", "short", "AccountNotAllowed"}:             Rejected,
		{"1", "PENDING", "long,short", "DependencyNeverSatisfied"}: Rejected,
		{"1", "PENDING", "short", "Priority"}:                      Queued,
		{"1", "RESV_DEL_HOLD", "short", "ReservationDeleted"}:      Queued,
		{"1", "REVOKED", "short", "None"}:                          Running,
	} {
		s := &Slurm{Dir: t.TempDir()}
		if got := s.describe(j).State; got != want {
			t.Errorf("%v: got %s, want %s", j, got, want)
		}
	}
}

// fakeProgram puts a script into PATH, and returns a function that reads the arguments of its calls.
func fakeProgram(t *testing.T, name, script string) (calls func() []string) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	text := fmt.Sprintf("#!/bin/sh\ncd %s; echo \"$*\" >> calls\n%s\n", dir, script)
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	return func() []string {
		data, _ := os.ReadFile(filepath.Join(dir, "calls")) // it is missing before the first
		return strings.Split(strings.TrimSpace(string(data)), "\n")
	}
}

func TestOOMKillStepIsTurnedOff(t *testing.T) {
	for version, want := range map[string]bool{"slurm 24.05.8": false, "slurm-wlm 24.11.5": true, "slurm 25.05.0": true, "": false} {
		fakeProgram(t, "squeue", "echo "+version)
		calls := fakeProgram(t, "sbatch", "echo 7")
		s := &Slurm{Dir: t.TempDir()}
		s.Token = func(context.Context) (string, error) { return "token", nil }
		if _, err := s.Start(t.Context()); err != nil || strings.Contains(calls()[0], "--oom-kill-step=0") != want {
			t.Errorf("%q: got %q and %v, want the option: %t", version, calls(), err, want)
		}
	}
}

// TestBusyController: the first timeout of a busy controller ended the command.
func TestBusyController(t *testing.T) {
	fakeProgram(t, "squeue", `mkdir busy && { echo 'slurm_load_jobs error: Socket timed out on send/recv operation' >&2; exit 1; }
		echo 7 RUNNING short None`)
	list, err := (&Slurm{}).List(t.Context())
	if want := []Launch{{Name: "7", State: Running}}; err != nil || !slices.Equal(list, want) {
		t.Errorf("got %v, %v, want %v", list, err, want)
	}
	if err := slurmError("sbatch", errors.New("invalid partition specified")); errors.Is(err, ErrBusy) {
		t.Errorf("got %v, want a final error", err)
	}
}

// TestCancelNamesTheGroup: with SLURM_CLUSTERS, the ID alone may also be that of an unrelated job.
func TestCancelNamesTheGroup(t *testing.T) {
	calls := fakeProgram(t, "scancel", "")
	s := &Slurm{Node: Node{Group: "sheaf-1"}}
	if err := s.Cancel(t.Context(), "7"); err != nil || !strings.Contains(calls()[0], "--name=sheaf-1") {
		t.Errorf("got %q, %v, want the name of the group", calls(), err)
	}
}

func TestHeterogeneousJobIsRejected(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", "7")
	t.Setenv("SLURM_JOB_CPUS_PER_NODE", "2")
	t.Setenv("SLURM_HET_SIZE", "2")
	if a, err := CurrentAllocation(); err == nil || !strings.Contains(err.Error(), "heterogeneous") {
		t.Errorf("got %v, %v, want a rejection", a, err)
	}
}

// TestStepsGetTheGPUsOfTheirNode: in salloc -N 2 --gpus=6 no step started, and with --gpus-per-task=1 each used one card.
func TestStepsGetTheGPUsOfTheirNode(t *testing.T) {
	t.Setenv("SLURM_GPUS", "9")
	fakeProgram(t, "scontrol", `case $* in
		*hostnames*n1) echo n1 ;;
		*hostnames*) printf 'n2\nn3\n' ;;
		*) echo '  JOB_GRES=gpu:9
		  Nodes=n1 CPU_IDs=2-3 Mem=0 GRES=scratch(CNT:10),gpu:a100:4(IDX:0-2,5),gpu:l4:1(IDX:7)
		  Nodes=n[2-3] CPU_IDs=0 Mem=0 GRES=gpu(IDX:0-1)' ;;
		esac`)
	for node, want := range []string{"--gpus=5", "--gpus=2", "--gpus=2"} {
		got, err := (&Allocation{ID: "7"}).gpuOptions(t.Context(), node)
		if err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("node %d: got %q, %v, want %s", node, got, err, want)
		}
	}
	if slices.Contains(srunEnv(), "SLURM_GPUS=9") {
		t.Error("got SLURM_GPUS for srun, which reads it as an option")
	}
}

package launch

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
)

// unsafeSbatch lists the variables that would make sbatch block, submit an array, or redirect the streams of a job. No argument undoes
// them. The others, such as SBATCH_ACCOUNT, are the user's defaults and apply.
var unsafeSbatch = []string{"SBATCH_WAIT", "SBATCH_ARRAY_INX", "SBATCH_ERROR", "SBATCH_INPUT"}

// sbatchEnv returns the variables of sbatch, which its jobs inherit.
func sbatchEnv() []string {
	return slices.DeleteFunc(launchEnv(), func(entry string) bool {
		key, _, _ := strings.Cut(entry, "=")
		return slices.Contains(unsafeSbatch, key)
	})
}

// controlEnv returns the variables of squeue and scancel. It omits the user's defaults for them, which hide jobs or prompt, and selects
// the cluster to which sbatch submits.
func controlEnv() []string {
	env := slices.DeleteFunc(launchEnv(), func(entry string) bool {
		return strings.HasPrefix(entry, "SQUEUE_") || strings.HasPrefix(entry, "SCANCEL_")
	})
	if clusters := os.Getenv("SBATCH_CLUSTERS"); clusters != "" && os.Getenv("SLURM_CLUSTERS") == "" {
		env = append(env, "SLURM_CLUSTERS="+clusters)
	}
	return env
}

// control runs squeue or scancel.
func control(ctx context.Context, name string, args ...string) (string, error) {
	out, err := runProgram(ctx, "", controlEnv(), name, args...)
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return out, nil
}

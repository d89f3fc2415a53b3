package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf/lazy"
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

// srunEnv returns the variables of a step that gets everything that the allocation has on its node.
func srunEnv() []string {
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		key, _, _ := strings.Cut(entry, "=")
		return key == "SHEAF_TOKEN" || slices.Contains(gpuShares, key)
	})
	// The step shares its CPUs with the one that runs this command. Versions that have no --overlap always do so, and ignore the variable.
	return append(env, "SLURM_OVERLAP=1")
}

const (
	// maxControlAttempts limits how often a query is tried while the controller is busy. Each attempt waits for 10 s or more.
	maxControlAttempts = 5
	// The delay between them doubles from baseControlDelay to maxControlDelay.
	baseControlDelay, maxControlDelay = time.Second, 8 * time.Second
)

// busyController matches Slurm's messages about a controller that is overloaded, restarting or failing over.
var busyController = lazy.Regexp(`Socket timed out|Unable to contact slurm controller|Zero Bytes were transmitted|` +
	`Resource temporarily unavailable|temporarily unable to accept job|in standby mode`)

// slurmError names the program of Slurm that has failed, and marks a failure that is likely to pass.
func slurmError(name string, err error) error {
	if busyController.MatchString(err.Error()) {
		return fmt.Errorf("%w: %s: %w", ErrBusy, name, err)
	}
	return fmt.Errorf("%s: %w", name, err)
}

// control runs squeue, scancel or scontrol, again if the controller is busy.
func control(ctx context.Context, name string, args ...string) (string, error) {
	for attempt := 1; ; attempt++ {
		out, err := runProgram(ctx, "", controlEnv(), name, args...)
		if err == nil {
			return out, nil
		}
		err = slurmError(name, err)
		if !errors.Is(err, ErrBusy) || attempt == maxControlAttempts {
			return "", err
		}
		if wait.Sleep(ctx, wait.Backoff(baseControlDelay, maxControlDelay, attempt-1)) != nil {
			return "", err
		}
	}
}

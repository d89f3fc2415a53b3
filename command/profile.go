package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/pprof"

	"github.com/spf13/pflag"
)

// bindProfileFlag adds the flag for a CPU profile of the agent's own process. The flag is hidden because it is only for
// benchmarks. It exposes nothing over HTTP.
func bindProfileFlag(flags *pflag.FlagSet, file *string) {
	flags.StringVar(file, "cpu-profile", "", "write a CPU profile of the whole process to this file")
	_ = flags.MarkHidden("cpu-profile") // fails only for unknown flags
}

// withCPUProfile calls run, with a CPU profile unless file is empty.
func withCPUProfile(ctx context.Context, file string, run func(context.Context) error) error {
	if file == "" {
		return run(ctx)
	}
	f, err := os.Create(file)
	if err != nil {
		return fmt.Errorf("write a CPU profile: %w", err)
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return errors.Join(fmt.Errorf("write a CPU profile: %w", err), f.Close())
	}
	err = run(ctx)
	pprof.StopCPUProfile()
	return errors.Join(err, f.Close())
}

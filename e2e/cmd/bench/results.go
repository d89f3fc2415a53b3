package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	resultSize   = 1_500_000_000 // bytes of each output
	resultPairs  = 5
	resultTarget = 1 // s
)

// results measures how much longer `agent job run -local` takes with -o, if its outputs are large. The outputs are sparse
// files, so that the disk's speed does not count; a copy of them would not be sparse. The medians count.
func (b *bench) results(ctx context.Context) error {
	dir, err := os.MkdirTemp(b.root, "results-")
	if err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	size, out := b.scaled(resultSize), filepath.Join(dir, "out")
	spec := filepath.Join(dir, "job.hcl")
	if err := os.WriteFile(spec, fmt.Appendf(nil, `
job "results" {
  count = 2
  output "files" {
    path = "/files"
  }
  task "write" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "truncate -s %d \"$SHEAF_OUTPUT_FILES/$SHEAF_PARTITION_INDEX\""]
    }
    resources {
      disk = "2GiB"
    }
  }
}`, size), 0o600); err != nil {
		return fmt.Errorf("write the job: %w", err)
	}
	var elapsed, cpu [2][]time.Duration // without and with -o
	var renamed time.Duration
	for range resultPairs {
		for i, more := range [][]string{nil, {"-o", out}} {
			used, err := b.runCommand(ctx, nil, append([]string{"job", "run", "-local", spec}, more...)...)
			if err != nil {
				return err
			}
			elapsed[i], cpu[i] = append(elapsed[i], used.elapsed), append(cpu[i], used.cpu)
		}
		if renamed, err = timeRenames(filepath.Join(out, "outputs", "files"), int64(size)); err != nil {
			return err
		}
		if err := os.RemoveAll(out); err != nil {
			return fmt.Errorf("delete the result: %w", err)
		}
	}
	b.add(Figure{
		Key: "results", Name: "-o for two large outputs of a local run", Value: (median(elapsed[1]) - median(elapsed[0])).Seconds(),
		Unit:   "s",
		Target: b.timeTarget(resultTarget), AtMost: true,
		Limit: renamed.Seconds(), LimitName: "a rename", Detail: fmt.Sprintf("two files of %s, %.1f s without -o; %d ms of CPU more",
			formatAmount(float64(size)/1e6, "MB"), median(elapsed[0]).Seconds(), (median(cpu[1]) - median(cpu[0])).Milliseconds()),
	})
	return nil
}

// timeRenames checks the two files of a result, and returns how long it takes to rename both.
func timeRenames(dir string, size int64) (time.Duration, error) {
	start := time.Now()
	for _, name := range []string{"0", "1"} {
		path := filepath.Join(dir, name)
		if err := os.Rename(path, path+".moved"); err != nil {
			return 0, fmt.Errorf("rename a result: %w", err)
		}
	}
	elapsed := time.Since(start)
	for _, name := range []string{"0", "1"} {
		if st, err := os.Stat(filepath.Join(dir, name+".moved")); err != nil || st.Size() != size {
			return 0, fmt.Errorf("a result is incomplete: %v, %w", st, err)
		}
	}
	return elapsed, nil
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	splitFiles  = 1_000_000
	splitPerDir = 1000
	splitBatch  = 1000
	splitRounds = 3
	splitBytes  = 8   // a file and its identity, on the server's disk
	splitTarget = 1.0 // relative to the speed of find
)

// split measures how long a glob over a million files on disk takes, including their sizes and times, from the
// submission until the partitions exist. For comparison, it measures find, which reads and prints the same.
func (b *bench) split(ctx context.Context) error {
	n := b.scaled(splitFiles)
	files := filepath.Join(b.root, "files")
	if err := manyFiles(ctx, files, n); err != nil {
		return err
	}
	defer os.RemoveAll(files)
	unix.Sync() // pending writes would take CPU time from the measurement
	a, err := b.startDev(ctx, "split")
	if err != nil {
		return err
	}
	defer a.stop()
	job, err := a.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "split" {
  reuse = true
  input "files" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob       = "/**"
    batch_size = %d
  }
  task "hold" {
    driver = "mock"
    config {
      duration = "1h"
    }
  }
}`, files, splitBatch)})
	if err != nil {
		return fmt.Errorf("parse the job: %w", err)
	}
	var ours, finds []float64
	var manifest int64
	for range splitRounds {
		find, err := timedFind(ctx, files)
		if err != nil {
			return err
		}
		before, err := directorySize(a.conf.DataDir)
		if err != nil {
			return err
		}
		elapsed, err := a.splitOnce(ctx, job, (n+splitBatch-1)/splitBatch)
		if err != nil {
			return err
		}
		after, err := directorySize(a.conf.DataDir)
		if err != nil {
			return err
		}
		ours, finds, manifest = append(ours, milliseconds(elapsed)), append(finds, milliseconds(find)), max(manifest, after-before)
	}
	slices.Sort(ours)
	slices.Sort(finds)
	b.add(Figure{
		Key: "split", Name: fmt.Sprintf("%d files on disk split, median", n), Value: quantile(ours, 0.5), Unit: "ms",
		Target: quantile(finds, 0.5) / splitTarget, AtMost: true,
		Limit: quantile(finds, 0.5), LimitName: "find -printf '%s %T@ %p'",
		Detail: fmt.Sprintf("%d rounds, alternating with find; from the submission to the partitions", splitRounds),
	})
	b.add(Figure{
		Key: "split.state", Name: "the state on disk for it, a file", Value: float64(manifest) / float64(n), Unit: "B", Target: splitBytes,
		AtMost: true,
		Detail: "all that the agent's directory grew by",
	})
	return nil
}

// splitOnce submits a job, returns the time until it is split, and stops the run.
func (p *process) splitOnce(ctx context.Context, job sheaf.Job, partitions int) (time.Duration, error) {
	s, elapsed, err := p.runUntil(ctx, job, 0, isSplit)
	if err != nil {
		return 0, err
	}
	if s.Partitions.Total != partitions {
		return 0, fmt.Errorf("run %s (%s): got %d partitions, want %d: %s", s.ID, s.Status, s.Partitions.Total, partitions, s.Error)
	}
	if _, err := p.api.Stop(ctx, string(s.ID)); err != nil {
		return 0, fmt.Errorf("stop run %s: %w", s.ID, err)
	}
	return elapsed, nil
}

// manyFiles creates n files of a few bytes, a thousand per directory.
func manyFiles(ctx context.Context, dir string, n int) error {
	for i := range n {
		path := filepath.Join(dir, fmt.Sprintf("d%04d", i/splitPerDir))
		if i%splitPerDir == 0 {
			if err := os.MkdirAll(path, 0o700); err != nil {
				return fmt.Errorf("create files: %w", err)
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
		}
		if err := os.WriteFile(filepath.Join(path, fmt.Sprintf("record-%07d.json", i)), nil, 0o600); err != nil {
			return fmt.Errorf("create files: %w", err)
		}
	}
	return nil
}

func timedFind(ctx context.Context, dir string) (time.Duration, error) {
	cmd := exec.CommandContext(ctx, "find", dir, "-type", "f", "-printf", "%s %T@ %p\n")
	start := time.Now()
	if err := cmd.Run(); err != nil { // its output is discarded
		return 0, fmt.Errorf("find: %w", err)
	}
	return time.Since(start), nil
}

// directorySize returns the disk space of the files below a directory, in bytes. It ignores files deleted in the
// meantime.
func directorySize(dir string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		sum += info.Size()
		return nil
	})
	return sum, err
}

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	projectDirs       = 50
	projectDirFiles   = 40
	projectFileSize   = 4000
	projectPartitions = 1000
	projectTarget     = 0.8
)

// project measures what an uploaded project costs partitions that do nothing. Each run copies it anew.
func (b *bench) project(ctx context.Context) error {
	a, err := b.startDev(ctx, "project")
	if err != nil {
		return err
	}
	defer a.stop()
	dir, dirs, n := filepath.Join(b.root, "sources"), b.scaled(projectDirs), b.scaled(projectPartitions)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	for i := range dirs {
		if _, err := b.writeLogFiles(fmt.Sprintf("sources/%d", i), projectDirFiles, projectFileSize); err != nil {
			return err
		}
	}
	if err := a.warmUp(ctx, "exec", `command = "/bin/true"`, n); err != nil {
		return err
	}
	without, err := a.parseNoopJob(ctx, "exec", n, `command = "/bin/true"`)
	if err != nil {
		return err
	}
	without.Task.Resources.Cores, without.Task.Workspace = 1, &sheaf.Workspace{}
	without.Outputs = []sheaf.Output{{Name: "files", Path: sheaf.WorkingDir, Merge: sheaf.MergeNone, OnConflict: sheaf.ConflictError}}
	sent, err := upload.Send(ctx, a.api, upload.Tree{Root: dir}, nil)
	if err != nil {
		return fmt.Errorf("upload the project: %w", err)
	}
	with := without
	with.Task.Workspace = &sheaf.Workspace{Project: "project"}
	with.Inputs = []sheaf.Input{{Name: "project", Source: sent.URL, Mount: "/project", Broadcast: true}}

	var ratios []float64
	var sums [2]time.Duration
	jobs, rounds := []sheaf.Job{without, with}, max(2, b.scaled(localPairs))
	for order := []int{0, 1}; len(ratios) < rounds; slices.Reverse(order) {
		var elapsed [2]time.Duration
		for _, i := range order {
			if elapsed[i], err = a.runJob(ctx, jobs[i], watchInterval, nil); err != nil {
				return err
			}
			sums[i] += elapsed[i]
		}
		ratios = append(ratios, elapsed[0].Seconds()/elapsed[1].Seconds())
	}
	slices.Sort(ratios)
	b.add(Figure{Key: "project", Name: fmt.Sprintf("no-op partitions in a project of %d files", dirs*projectDirFiles),
		Value: quantile(ratios, 0.5), Unit: "x", Target: projectTarget, Limit: 1, LimitName: "without a project",
		Detail: fmt.Sprintf("median of %d pairs, from %.2f to %.2f; on average %.2f s for %d partitions, %.2f s without", rounds, ratios[0],
			ratios[rounds-1], sums[1].Seconds()/float64(rounds), n, sums[0].Seconds()/float64(rounds))})
	return nil
}

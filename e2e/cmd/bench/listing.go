package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	listedObjects = 1_000_000

	splitClientTarget = 300 // MB, for the client and its drivers
	splitServerTarget = 150 // MB, for the server
)

// input is a large number of empty files, on disk or in a bucket, for jobs to read.
type input struct {
	name           string
	files          int
	source         string // URL
	clientSettings string // the part of a client's configuration that gives access to source
	sources        source.Config
}

// bucketInput returns an input of n objects in a bucket, and a function that removes the bucket.
func bucketInput(n int) (*input, func()) {
	bucket := newBucket(n)
	return &input{
		name: "objects of a bucket", files: n, source: "s3://" + bucketName + "/in/", clientSettings: bucket.config(),
		sources: source.Config{
			Others: map[string]source.Opener{"s3": s3.Opener([]s3.Bucket{{Pattern: bucketName, Endpoint: bucket.URL, Region: "us-east-1",
				PathStyle: true, Anonymous: true}})},
		},
	}, bucket.Close
}

// diskInput returns an input of a million files.
func (b *bench) diskInput(ctx context.Context) (*input, error) {
	n := b.scaled(listedObjects)
	dir, err := b.emptyFiles(ctx, n)
	if err != nil {
		return nil, err
	}
	return &input{
		name: "files on disk", files: n, source: "file://" + dir, clientSettings: fmt.Sprintf("  file_root %q {}\n", dir),
		sources: source.Config{Files: []source.Root{{Path: dir}}},
	}, nil
}

// emptyFiles creates n empty files, once for all parts.
func (b *bench) emptyFiles(ctx context.Context, n int) (string, error) {
	dir := b.root + filesSuffix
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	b.logf("creating %d files …", n)
	for i := range n {
		name := filepath.Join(dir, fmt.Sprintf("%04d", i/objectsPerDir), fmt.Sprintf("%09d.bin", i))
		if i%objectsPerDir == 0 {
			if err := errors.Join(ctx.Err(), os.MkdirAll(filepath.Dir(name), 0o755)); err != nil {
				return "", fmt.Errorf("create files: %w", err)
			}
		}
		if err := os.WriteFile(name, nil, 0o644); err != nil {
			return "", fmt.Errorf("create files: %w", err)
		}
	}
	unix.Sync() // pending writes would take CPU time from the measurement
	return dir, nil
}

// filesSuffix separates the inputs from the agents' files, whose size is checked every two seconds.
const filesSuffix = "-files"

// list measures how long it takes to only list an input.
func (in *input) list(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	tree, err := source.OpenTree([]sheaf.Input{{Name: "in", Source: in.source, Mount: "/in"}}, in.sources)
	if err != nil {
		return 0, err
	}
	defer func() { _ = tree.Close() }()
	files := 0
	err = tree.Walk(ctx, nil, func(entries []sheaf.Entry) error {
		for i := range entries {
			if entries[i].Kind == sheaf.EntryFile {
				files++
			}
		}
		return nil
	})
	if err == nil && files != in.files {
		err = fmt.Errorf("%d %s were listed, not %d", files, in.name, in.files)
	}
	return time.Since(start), err
}

// parseInputJob has the agent parse a job that ignores its input and writes one file per partition.
func (p *process) parseInputJob(ctx context.Context, in *input, batch int) (sheaf.Job, error) {
	j, err := p.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "reading" {
  reuse = true
  input "in" {
    source = %q
    mount  = "/in"
  }
  split {
    glob       = "/**/*.bin"
    batch_size = %d
  }
  task "noop" {
    driver = "mock"
    config {
      outputs = { "/out/done" = "done" }
    }
  }
  output "out" {
    path  = "/out"
    merge = "none"
  }
}`, in.source, batch)})
	if err != nil {
		return j, fmt.Errorf("parse the job: %w", err)
	}
	return j, nil
}

// listing measures how long it takes to split a million files, and how much memory the client and the server, as
// separate processes, need for it.
func (b *bench) listing(ctx context.Context) error {
	bucket, done := bucketInput(b.scaled(listedObjects))
	defer done()
	disk, err := b.diskInput(ctx)
	if err != nil {
		return err
	}
	for _, in := range []*input{bucket, disk} {
		for _, batch := range []int{1, 100} {
			if err := b.splitInput(ctx, in, batch); err != nil {
				return fmt.Errorf("%s: %w", in.name, err)
			}
		}
	}
	return nil
}

// splitInput measures the split of one input on freshly started agents.
func (b *bench) splitInput(ctx context.Context, in *input, batch int) error {
	server, client, err := b.startPair(ctx, "", millionSlots, in.clientSettings)
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	job, err := server.parseInputJob(ctx, in, batch)
	if err != nil {
		return err
	}
	n := in.files
	listTimes, err := in.list(ctx)
	if err != nil {
		return err
	}
	before, err := peakRSS(server, client)
	if err != nil {
		return err
	}
	s, elapsed, err := server.runUntil(ctx, job, 0, isSplit)
	if err != nil {
		return err
	}
	id, want := string(s.ID), (n+batch-1)/batch
	memory, err := peakRSS(server, client)
	if err != nil {
		return err
	}
	if s.Partitions.Total != want {
		return fmt.Errorf("run %s is %s with %d partitions, not %d: %s", id, s.Status, s.Partitions.Total, want, s.Error)
	}
	if _, err := server.api.Stop(ctx, id); err != nil {
		return fmt.Errorf("stop the run: %w", err)
	}
	name := fmt.Sprintf("%s split, %d a partition", in.name, batch)
	b.add(Figure{
		Name: name + ", until sealed", Value: elapsed.Seconds(), Unit: "s", AtMost: true,
		Limit: listTimes.Seconds(), LimitName: "listing alone",
		Detail: fmt.Sprintf("%s, %s", formatAmount(float64(n), "files"), formatAmount(float64(want), "partitions")),
	})
	for i, m := range []struct {
		who    string
		target float64
	}{{"server", splitServerTarget}, {"client", splitClientTarget}} {
		b.add(Figure{
			Name: name + ", the " + m.who + "'s memory", Value: megabytes(memory[i]), Unit: "MB", Target: m.target, AtMost: true,
			Detail: fmt.Sprintf("peak RSS with its drivers; %s before", formatAmount(megabytes(before[i]), "MB")),
		})
	}
	return nil
}

// peakRSS returns the peak resident memory of each agent and its children, in bytes. Pages shared by several processes
// count for each.
func peakRSS(agents ...*process) (all []int64, err error) {
	for _, a := range agents {
		peak, err := sumProcField(a.PID(), "status", "VmHWM:")
		if err != nil {
			return nil, err
		}
		all = append(all, peak)
	}
	return all, nil
}

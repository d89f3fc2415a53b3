package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
)

const (
	readObjects     = 20_000
	readBatch       = 200                   // objects of a partition
	readLatency     = 20 * time.Millisecond // time that the service takes for each request
	readConcurrency = 64                    // concurrent requests of the bare loop
	readTarget      = 0.9                   // of the loop's rate
	readRounds      = 3
)

// objects measures tasks that read many small objects of a slow bucket, compared with a bare loop that only gets them.
func (b *bench) objects(ctx context.Context) error {
	n := b.scaled(readObjects)
	bucket := newSlowBucket(n, readLatency)
	defer bucket.Close()
	var ours, loops []float64
	for range readRounds { // each on a new node, whose cache is empty
		loop, err := bucket.getAll(ctx)
		if err != nil {
			return err
		}
		elapsed, err := b.readAll(ctx, bucket)
		if err != nil {
			return err
		}
		ours, loops = append(ours, float64(n)/elapsed.Seconds()), append(loops, float64(n)/loop.Seconds())
	}
	slices.Sort(ours)
	slices.Sort(loops)
	limit := quantile(loops, 0.5)
	b.add(Figure{
		Key: "objects", Name: "objects of a slow bucket read by tasks", Value: quantile(ours, 0.5), Unit: "/s", Target: readTarget * limit,
		Limit: limit, LimitName: fmt.Sprintf("a loop that gets them, %d at once", readConcurrency),
		Detail: fmt.Sprintf("%s, %d a partition, %s a request; from the submission to the end",
			formatAmount(float64(n), "objects"), readBatch, readLatency),
	})
	return nil
}

// readAll returns the time of a run whose tasks read the whole bucket.
func (b *bench) readAll(ctx context.Context, bucket *bucket) (time.Duration, error) {
	a, err := b.startCombined(ctx, `drivers = ["exec"]`, bucket.config())
	if err != nil {
		return 0, err
	}
	defer a.stop()
	job, err := a.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "objects" {
  input "in" {
    source = "s3://%s/in/"
    mount  = "/in"
  }
  split {
    glob       = "/**/*.bin"
    batch_size = %d
  }
  task "read" {
    driver = "exec"
    config {
      command = "/usr/bin/find"
      args    = ["/in", "-type", "f", "-exec", "/bin/cat", "{}", "+"]
    }
  }
}`, bucketName, readBatch)})
	if err != nil {
		return 0, fmt.Errorf("parse the job: %w", err)
	}
	return a.runSplitJob(ctx, job, (bucket.n+readBatch-1)/readBatch)
}

// getAll gets every object, and returns the time.
func (b *bucket) getAll(ctx context.Context) (time.Duration, error) {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: readConcurrency}}
	defer client.CloseIdleConnections()
	start := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readConcurrency)
	for i := range b.n {
		g.Go(func() error {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, b.URL+"/"+bucketName+"/"+b.key(i), nil)
			if err != nil {
				return err
			}
			resp, err := client.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			_, err = io.Copy(io.Discard, resp.Body)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return 0, fmt.Errorf("get the objects: %w", err)
	}
	return time.Since(start), nil
}

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/api"
)

const (
	prefixesObjects = 1_000_000             // in a thousand directories
	prefixesLatency = 50 * time.Millisecond // time that the service takes for each request
	prefixesTarget  = 15                    // s
)

// prefixes measures how long it takes to list and split a bucket with a high latency, from the submission until the partitions exist. The
// limit is fetching one page after another, without processing them.
func (b *bench) prefixes(ctx context.Context) error {
	n := b.scaled(prefixesObjects)
	objects := newSlowBucket(n, prefixesLatency)
	defer objects.Close()
	elapsed, err := b.measureMedian(remoteRounds, func() (time.Duration, error) { return b.splitSlowBucket(ctx, objects) })
	if err != nil {
		return err
	}
	pages := (n + maxKeys - 1) / maxKeys
	b.add(Figure{
		Key: "prefixes", Name: "a slow bucket listed and split", Value: elapsed.Seconds(), Unit: "s",
		Target: b.timeTarget(prefixesTarget), AtMost: true,
		Limit: (time.Duration(pages) * prefixesLatency).Seconds(), LimitName: "one page after another, alone",
		Detail: fmt.Sprintf("%s, %d a directory, %s a request", formatAmount(float64(n), "objects"), objectsPerDir, prefixesLatency),
	})
	return nil
}

// splitSlowBucket measures one split on a new node.
func (b *bench) splitSlowBucket(ctx context.Context, objects *bucket) (time.Duration, error) {
	a, err := b.startCombined(ctx, mockOnly, objects.config())
	if err != nil {
		return 0, err
	}
	defer a.stop()
	job, err := a.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "prefixes" {
  input "in" {
    source = "s3://%s/in/"
    mount  = "/in"
  }
  split {
    glob       = "/**/*.bin"
    batch_size = %d
  }
  task "hold" {
    driver = "mock"
    config {
      duration = "1h"
    }
  }
}`, bucketName, splitBatch)})
	if err != nil {
		return 0, fmt.Errorf("parse the job: %w", err)
	}
	return a.splitOnce(ctx, job, (objects.n+splitBatch-1)/splitBatch)
}

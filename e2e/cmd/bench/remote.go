package main

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	remoteFiles  = 24
	remoteSlots  = 2
	remoteTarget = 17 // s
)

// slowInput is an input with a high latency.
type slowInput struct {
	protocol       string // the protocol
	source         string // URL
	clientSettings string // the part of a client's configuration that gives access to source
}

// remote measures runs whose files come from slow services: one a partition, each a second away and with a second of
// work.
func (b *bench) remote(ctx context.Context) error {
	second := time.Duration(b.scale * float64(time.Second))
	for _, open := range []func(time.Duration) (*slowInput, func(), error){b.slowHTTPS, slowS3, b.slowIPFS} {
		in, done, err := open(second)
		if err != nil {
			return err
		}
		elapsed, err := b.measureMedian(remoteRounds, func() (time.Duration, error) { return b.remoteRun(ctx, in, second) })
		done()
		if err != nil {
			return fmt.Errorf("over %s: %w", in.protocol, err)
		}
		b.add(Figure{
			Key: "remote", Name: "partitions with a second of work on a file that takes a second to fetch over " + in.protocol,
			Value: elapsed.Seconds(), Unit: "s", Target: remoteTarget, AtMost: true,
			Limit: (second * remoteFiles / remoteSlots).Seconds(), LimitName: "the work alone",
			Detail: fmt.Sprintf("%d files, %d slots", remoteFiles, remoteSlots),
		})
	}
	return nil
}

// slowHTTPS serves the files from a web server, which lists them without delay.
func (b *bench) slowHTTPS(latency time.Duration) (*slowInput, func(), error) {
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/list" {
			for i := range remoteFiles {
				fmt.Fprintf(w, "%02d.bin\n", i)
			}
			return
		}
		if delayResponse(r, latency) {
			w.Header().Set("ETag", fmt.Sprintf("%q", r.URL.Path))
			http.ServeContent(w, r, "", bucketTime, strings.NewReader(r.URL.Path))
		}
	}))
	ca := filepath.Join(b.root, "web.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600); err != nil {
		web.Close()
		return nil, nil, fmt.Errorf("write the web server's certificate: %w", err)
	}
	return &slowInput{
		protocol: "HTTPS", source: web.URL + "/list#list",
		clientSettings: fmt.Sprintf("  https \"127.0.0.1\" {\n    private = true\n    ca_file = %q\n  }\n", ca),
	}, web.Close, nil
}

// slowS3 serves the files from a bucket. Listing them takes as long as reading one.
func slowS3(latency time.Duration) (*slowInput, func(), error) {
	objects := newSlowBucket(remoteFiles, latency)
	return &slowInput{protocol: "S3", source: "s3://" + bucketName + "/in/", clientSettings: objects.config()}, objects.Close, nil
}

// remoteRun measures one run on a new node.
func (b *bench) remoteRun(ctx context.Context, in *slowInput, second time.Duration) (time.Duration, error) {
	a, err := b.startCombined(ctx, mockOnly, fmt.Sprint("slots = ", remoteSlots), in.clientSettings)
	if err != nil {
		return 0, err
	}
	defer a.stop()
	job, err := a.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "remote" {
  input "in" {
    source = %q
    mount  = "/in"
  }
  split {
    glob       = "/**/*.bin"
    batch_size = 1
  }
  task "wait" {
    driver = "mock"
    config {
      duration = %q
    }
  }
}`, in.source, second)})
	if err != nil {
		return 0, fmt.Errorf("parse the job: %w", err)
	}
	return a.runSplitJob(ctx, job, remoteFiles)
}

// runSplitJob is runJob for a job with a split, which must have this many partitions.
func (p *process) runSplitJob(ctx context.Context, job sheaf.Job, partitions int) (time.Duration, error) {
	s, elapsed, err := p.runUntil(ctx, job, 0, harness.Finished)
	if err != nil {
		return 0, err
	}
	return elapsed, checkComplete(s, partitions)
}

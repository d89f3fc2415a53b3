package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	objects "github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	copiedObjects      = 5_000
	bucketMemoryTarget = 600 // MB for a million objects
	// resumeBucket copies the objects of a computed bucket to its bucket of copies.
	resumeBucket = `$agent run -q -resume 's3://` + bucketName + `/in/**/*.bin' -o s3://` + copiesName + `/in -- cp {} {out}`
)

// bucketRun measures `agent run` from bucket to bucket, with readLatency added to each request.
func (b *bench) bucketRun(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	for _, measure := range []func(context.Context) error{s.copyObjects, s.resumeObjects, s.startMillionObjects} {
		if err := measure(ctx); err != nil {
			return err
		}
	}
	return nil
}

// withEndpoint returns a line that runs with the settings for a service.
func withEndpoint(endpoint, line string) string {
	return "export " + strings.Join(s3test.Env(endpoint), " ") + "; " + line
}

// serveS3 starts a real service with the bucket "lake".
func (s shellBench) serveS3(ctx context.Context) (service *s3test.Service, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	service = &s3test.Service{Dir: filepath.Join(s.dir, "s3"), URL: &url.URL{Scheme: "http", Host: l.Addr().String()}}
	program, err := harness.FindTool(s3test.Program)
	if err := errors.Join(err, l.Close()); err != nil {
		return nil, nil, err
	}
	cmd, err := service.Command(ctx, program, []string{"posix"}, "lake")
	if err != nil {
		return nil, nil, err
	}
	p, err := harness.StartProcess(cmd, filepath.Join(s.dir, "s3.log"))
	if err != nil {
		return nil, nil, err
	}
	if !harness.Eventually(harness.Timeout, service.IsListening) {
		p.Kill()
		return nil, nil, fmt.Errorf("the S3 service does not listen: %s", p.Tail())
	}
	return service, p.Kill, nil
}

func (s shellBench) copyObjects(ctx context.Context) error {
	service, stop, err := s.serveS3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	forward := service.Forwarder()
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if delayResponse(r, readLatency) {
			forward.ServeHTTP(w, r)
		}
	}))
	defer slow.Close()
	n := s.scaled(copiedObjects)
	fill := fmt.Sprintf(`seq %d | $agent run -o s3://lake/in -- 'echo {} > {out}'`, n)
	if _, err := s.measure(ctx, withEndpoint(service.URL.String(), fill)); err != nil {
		return err
	}
	var rates [2]float64
	for i, line := range []string{
		`$agent run -j2 -resume 's3://lake/in/*' -o s3://lake/0 -- cp {} {out}`,
		`export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true RCLONE_S3_ENDPOINT=$AWS_ENDPOINT_URL
		rclone copy :s3:lake/in in && printf '%s\n' in/* | xargs -P2 -n1 cp -t out && rclone copy out :s3:lake/1`,
	} {
		cost, err := s.measure(ctx, withEndpoint(slow.URL, line))
		if err != nil {
			return err
		}
		if written, _ := os.ReadDir(filepath.Join(service.Dir, "lake", fmt.Sprint(i))); len(written) != n {
			return fmt.Errorf("%s: wrote %d objects instead of %d", line, len(written), n)
		}
		rates[i] = float64(n) / cost.wall.Seconds()
	}
	s.add(Figure{Key: "buckets.copy", Name: "agent run: small objects copied from bucket to bucket", Value: rates[0], Unit: "/s",
		Target: rates[1], Limit: rates[1], LimitName: "rclone copy, xargs -P2 and rclone copy",
		Detail: fmt.Sprintf("%s, traced, %s a request", formatAmount(float64(n), "objects"), readLatency)})
	return nil
}

func (s shellBench) resumeObjects(ctx context.Context) error {
	n := s.scaled(resumeItems)
	bucket := newSlowBucket(n, readLatency)
	defer bucket.Close()
	const resumeFiles = `$agent run -q -resume 'files/*' -o copies -- cp {} {out}`
	first := fmt.Sprintf(`mkdir files; (cd files; seq %d | split -l1 -a7 -d - ''); %s && %s`, n, resumeFiles, resumeBucket)
	if _, err := s.measure(ctx, withEndpoint(bucket.URL, first)); err != nil {
		return err
	}
	var ours, limits []time.Duration
	for range resumeRepeats {
		local, localErr := s.measure(ctx, resumeFiles)
		listing, listErr := bucket.listTwice(ctx)
		remote, err := s.measure(ctx, withEndpoint(bucket.URL, resumeBucket))
		if err := errors.Join(localErr, listErr, err); err != nil {
			return err
		}
		ours, limits = append(ours, remote.wall), append(limits, local.wall+listing)
	}
	if written := bucket.written.Load(); written != int64(n) {
		return fmt.Errorf("all runs have written %d objects instead of %d", written, n)
	}
	limit := median(limits).Seconds()
	s.add(Figure{Key: "buckets.resume", Name: "agent run -resume of 100,000 unchanged objects and their outputs",
		Value: median(ours).Seconds(), Unit: "s", Target: limit, AtMost: true, Limit: limit,
		LimitName: "the two listings, and -resume of as many files"})
	return nil
}

// listTwice returns the time that the listings of both buckets take.
func (b *bucket) listTwice(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	settings := []s3.Bucket{{Pattern: "*", Endpoint: b.URL, Region: "us-east-1", PathStyle: true, Anonymous: true, Writable: true}}
	for _, name := range []string{bucketName, copiesName} {
		prefix, err := objects.Open(settings, s3.Amazon+"://"+name+"/in")
		if err == nil {
			err = prefix.List(ctx, func(string, string, int64) {})
		}
		if err != nil {
			return 0, err
		}
	}
	return time.Since(start), nil
}

// startMillionObjects measures the memory until a thousand of a million objects are copied.
func (s shellBench) startMillionObjects(ctx context.Context) error {
	bucket := newSlowBucket(s.scaled(millionItems), readLatency)
	defer bucket.Close()
	cmd := s.command(ctx, withEndpoint(bucket.URL, "XDG_STATE_HOME=$HOME/million exec "+resumeBucket))
	p, err := harness.StartProcess(cmd, filepath.Join(s.dir, "million.log"))
	if err != nil {
		return err
	}
	enough := func() bool { return bucket.written.Load() >= int64(s.scaled(1000)) }
	for p.Running() && !enough() && wait.Sleep(ctx, readLatency) == nil {
		continue
	}
	_ = cmd.Process.Signal(os.Interrupt) // fails if it has ended
	<-p.Exited()
	usage, ok := p.State().SysUsage().(*syscall.Rusage)
	if !ok || !enough() {
		return fmt.Errorf("a million objects: %v: %s", p.State(), p.Tail())
	}
	s.add(Figure{Key: "buckets.memory", Name: "agent run -resume: a million objects, peak memory",
		Value: float64(usage.Maxrss) * 1024 / 1e6, Unit: "MB", Target: bucketMemoryTarget, AtMost: true})
	return nil
}

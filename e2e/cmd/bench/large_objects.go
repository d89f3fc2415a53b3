package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

const (
	largeObjectMiB = 96
	// connectionRate caps each direction of each connection, in bytes a second. At Amazon too, one is much slower than the network.
	connectionRate = 6e6
	// uploadsMemoryTarget is the buffers of all uploads, 128 MiB of their own and 120 MiB that they borrow, and 64 MiB for the rest.
	uploadsMemoryTarget = (128 + 120 + 64) << 20
	concurrentUploads   = 32
	// largeObjectJob reads and publishes the object on a cluster.
	largeObjectJob = `job "large" {
  input "in" { source = "s3://lake/in/" }
  split { glob = "*" }
  shell = "cp ${item.path} out/"
  output "out" {}
  publish { to = "s3://lake/published" }
}
`
)

// largeObjects measures one large object from bucket to bucket, over capped connections.
func (b *bench) largeObjects(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	service, stop, err := s.serveS3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer relay.Close()
	go serveCapped(relay, service.URL.Host)
	direct, capped := service.URL.String(), "http://"+relay.Addr().String()
	fill := fmt.Sprintf(`head -c %dM /dev/urandom > big; $agent run big -o s3://lake/in -- cp {} {out}`, b.scaled(largeObjectMiB))
	if _, err := s.measure(ctx, withEndpoint(direct, fill)); err != nil {
		return err
	}
	const aws = `/usr/bin/aws --endpoint-url $AWS_ENDPOINT_URL s3 cp --only-show-errors`
	peer, peerErr := s.measure(ctx, withEndpoint(capped, "export AWS_EC2_METADATA_DISABLED=true; "+
		aws+" s3://lake/in/big copy && "+aws+" copy s3://lake/peer/big"))
	own, ownErr := s.measure(ctx, withEndpoint(capped, `$agent run 's3://lake/in/*' -o s3://lake/out -- cp {} {out}`))
	onCluster, err := s.publishLargeObject(ctx, capped)
	if err := errors.Join(peerErr, ownErr, err); err != nil {
		return err
	}
	compare := fmt.Sprintf(`cmp big %s/lake/out/big && find %[1]s/lake/published -name big | grep . | xargs -n1 cmp big`, service.Dir)
	if _, err := s.measure(ctx, compare); err != nil {
		return err
	}
	for _, f := range []Figure{
		{Key: "large.command", Name: "agent run: 96 MiB from bucket to bucket, in times aws s3 cp", Value: own.wall.Seconds()},
		{Key: "large.cluster", Name: "a job's input and publish: 96 MiB, in times aws s3 cp", Value: onCluster.Seconds()},
	} {
		f.Detail = fmt.Sprintf("%.1f s, and %.1f s for the peer; 6 MB/s a connection", f.Value, peer.wall.Seconds())
		f.Value, f.Unit, f.Target, f.AtMost = f.Value/peer.wall.Seconds(), "x", 0.7, true
		b.add(f)
	}
	return s.uploadLargeObjects(ctx, direct)
}

// publishLargeObject returns how long a job takes on an agent that is running.
func (s shellBench) publishLargeObject(ctx context.Context, endpoint string) (time.Duration, error) {
	secret, job := filepath.Join(s.dir, "secret"), filepath.Join(s.dir, "large.hcl")
	if err := errors.Join(os.WriteFile(secret, []byte(s3test.Secret), 0o600), os.WriteFile(job, []byte(largeObjectJob),
		0o644)); err != nil {
		return 0, err
	}
	a, err := s.startCombined(ctx, `drivers = ["exec"]`, s3Block(endpoint, secret))
	if err != nil {
		return 0, err
	}
	defer a.stop()
	used, err := s.runCommand(ctx, a, "job", "run", job)
	return used.elapsed, err
}

// s3Block lets a client read and write the buckets of a service.
func s3Block(endpoint, secretFile string) string {
	return fmt.Sprintf(`s3 "*" {
		endpoint        = %q
		region          = "us-east-1"
		path_style      = true
		access_key      = %q
		secret_key_file = %q
		writable        = true
	}`, endpoint, s3test.Key, secretFile)
}

// uploadLargeObjects measures the memory of many uploads. Their files are sparse.
func (s shellBench) uploadLargeObjects(ctx context.Context, endpoint string) error {
	line := fmt.Sprintf(`exec $agent run -o s3://lake/many -- 'mkdir -p {out}; cd {out}; truncate -s %dM $(seq %d)'`,
		s.scaled(largeObjectMiB), concurrentUploads)
	p, err := harness.StartProcess(s.command(ctx, withEndpoint(endpoint, line)), filepath.Join(s.dir, "many.log"))
	if err != nil {
		return err
	}
	<-p.Exited()
	usage, ok := p.State().SysUsage().(*syscall.Rusage)
	if !ok || !p.State().Success() {
		return fmt.Errorf("many large objects: %v: %s", p.State(), p.Tail())
	}
	s.add(Figure{Key: "large.memory", Name: "agent run: 32 uploads of 96 MiB, peak memory", Value: float64(usage.Maxrss) * 1024 / 1e6,
		Unit: "MB", Target: uploadsMemoryTarget / 1e6, AtMost: true})
	return nil
}

// serveCapped relays the connections of a listener to an address, until it is closed.
func serveCapped(l net.Listener, address string) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", address)
		if err != nil {
			_ = near.Close() // the client reports that
			continue
		}
		go copyCapped(near, far)
		go copyCapped(far, near)
	}
}

// copyCapped copies one direction of a connection at connectionRate, and then closes it.
func copyCapped(to io.WriteCloser, from io.Reader) {
	const burst = 50 * time.Millisecond
	defer to.Close()
	buffer := make([]byte, 256<<10)
	for due := time.Now(); ; {
		n, err := from.Read(buffer)
		if earliest := time.Now().Add(-burst); due.Before(earliest) {
			due = earliest
		}
		due = due.Add(time.Duration(float64(n) / connectionRate * float64(time.Second)))
		// This is the simulated rate of the connection.
		time.Sleep(time.Until(due))
		if _, writeErr := to.Write(buffer[:n]); err != nil || writeErr != nil {
			return
		}
	}
}

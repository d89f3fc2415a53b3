package operations

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// startServices provides the images and buckets that the documentation's examples read.
func startServices(s *site) {
	s.t.Helper()
	s.registry.put(s.t, "dpokidov/imagemagick:7.1.0-47-ubuntu", containerdtest.ImageMagick(s.t))
	s.registry.put(s.t, "library/python:3.13-slim", containerdtest.Python(s.t))
	serveBuckets(s, "results", "lake")
}

// bucketDir is the directory of the S3 service's buckets: a machine sees them as files.
const bucketDir = "results/opt/buckets/"

// serveBuckets runs an S3 service until the test ends.
func serveBuckets(s *site, buckets ...string) {
	s.t.Helper()
	program := harness.Tool(s.t, "versitygw")
	if err := os.MkdirAll(s.path(bucketDir), 0o755); err != nil {
		s.t.Fatal(err)
	}
	s.write("s3.key", s.registry.key)
	if err := os.Chmod(s.path("s3.key"), 0o600); err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(s.pid), "--net", "--", program, "--quiet",
		"--port", servicesAddress+":9000", "--cert", s.path("authority.pem"), "--key", s.path("s3.key"), "posix", s.path(bucketDir))
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY=sheaf", "ROOT_SECRET_KEY=drowssap")
	harness.StartDaemon(s.t, cmd)
	harness.WaitFor(s.t, "the S3 service listens", func() bool {
		var conn net.Conn
		conn, err := s.dial(servicesAddress + ":9000")
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	client, err := minio.New("s3.example.org:9000", &minio.Options{
		Creds: credentials.NewStaticV4("sheaf", "drowssap", ""), Secure: true,
		Transport: &http.Transport{
			DialContext:     func(context.Context, string, string) (net.Conn, error) { return s.dial(servicesAddress + ":9000") },
			TLSClientConfig: &tls.Config{RootCAs: s.registry.pool()},
		},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, bucket := range buckets {
		if err := client.MakeBucket(s.t.Context(), bucket, minio.MakeBucketOptions{}); err != nil {
			s.t.Fatal(err)
		}
	}
}

// Package s3test runs a real S3 service for tests and benchmarks.
package s3test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// The credentials of the service.
const (
	Key    = "key"
	Secret = "secretsecret"
)

// Program is the name of the service in bin/tools.
const Program = "versitygw"

// Service is an S3 service in its own process that stores objects as files.
type Service struct {
	Dir string // contains a directory for each bucket
	URL *url.URL
}

// Start starts a service with these buckets. It stops when the test ends.
func Start(t testing.TB, buckets ...string) *Service {
	t.Helper()
	return StartWith(t, []string{"posix"}, buckets...)
}

// StartWith is Start with the arguments that choose the storage, and options before or after them.
func StartWith(t testing.TB, args []string, buckets ...string) *Service {
	t.Helper()
	s := &Service{Dir: t.TempDir(), URL: &url.URL{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", harness.FreePort(t))}}
	cmd, err := s.Command(context.Background(), harness.Tool(t, Program), args, buckets...)
	if err != nil {
		t.Fatal(err)
	}
	harness.StartDaemon(t, cmd)
	harness.WaitFor(t, "the S3 service listens", s.IsListening)
	return s
}

// Command creates buckets, and returns the command that serves them.
func (s *Service) Command(ctx context.Context, program string, args []string, buckets ...string) (*exec.Cmd, error) {
	for _, b := range buckets {
		if err := os.MkdirAll(filepath.Join(s.Dir, b), 0o755); err != nil {
			return nil, err
		}
	}
	cmd := exec.CommandContext(ctx, program, slices.Concat([]string{"--quiet", "--port", s.URL.Host}, args, []string{s.Dir})...)
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY="+Key, "ROOT_SECRET_KEY="+Secret)
	return cmd, nil
}

// IsListening reports whether the service accepts connections.
func (s *Service) IsListening() bool {
	c, err := net.Dial("tcp", s.URL.Host)
	return err == nil && c.Close() == nil
}

// Forwarder returns a handler that passes requests to the service.
func (s *Service) Forwarder() http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(s.URL)
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 256}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	return proxy
}

// Proxy starts a proxy for the service. It forwards a request unless intercept has handled it and returned true.
func (s *Service) Proxy(t testing.TB, intercept func(http.ResponseWriter, *http.Request) bool) string {
	t.Helper()
	forward := s.Forwarder()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// Client returns a client that bypasses any proxy.
func (s *Service) Client(t testing.TB) *minio.Client {
	t.Helper()
	c, err := minio.New(s.URL.Host,
		&minio.Options{Creds: credentials.NewStaticV4(Key, Secret, ""), Region: "us-east-1", BucketLookup: minio.BucketLookupPath})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Put writes an object, given as BUCKET/KEY. It may be called from any goroutine.
func (s *Service) Put(t testing.TB, object, content string) {
	t.Helper()
	bucket, key, _ := strings.Cut(object, "/")
	_, err := s.Client(t).PutObject(t.Context(), bucket, key, strings.NewReader(content), int64(len(content)),
		minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true})
	if err != nil {
		t.Error(err)
	}
}

// Delete deletes an object, given as BUCKET/KEY.
func (s *Service) Delete(t testing.TB, object string) {
	t.Helper()
	bucket, key, _ := strings.Cut(object, "/")
	if err := s.Client(t).RemoveObject(t.Context(), bucket, key, minio.RemoveObjectOptions{}); err != nil {
		t.Fatal(err)
	}
}

// Objects returns the content of the objects below BUCKET/PREFIX/, by their names there.
func (s *Service) Objects(t testing.TB, below string) map[string]string {
	t.Helper()
	bucket, prefix, _ := strings.Cut(below, "/")
	c, found := s.Client(t), map[string]string{}
	for o := range c.ListObjectsIter(t.Context(), bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		body, _, _, err := minio.Core{Client: c}.GetObject(t.Context(), bucket, o.Key, minio.GetObjectOptions{})
		if err != nil {
			t.Fatal(o.Err, err)
		}
		content, err := io.ReadAll(body)
		if _ = body.Close(); err != nil {
			t.Fatal(err)
		}
		found[o.Key[len(prefix):]] = string(content)
	}
	return found
}

// IncompleteUploads returns the keys of a bucket's incomplete multipart uploads.
func (s *Service) IncompleteUploads(t testing.TB, bucket string) (keys []string) {
	t.Helper()
	for u := range s.Client(t).ListIncompleteUploads(t.Context(), bucket, "", true) {
		if u.Err != nil {
			t.Fatal(u.Err)
		}
		keys = append(keys, u.Key)
	}
	return keys
}

// Env returns the variables with which a user reaches the service at an endpoint.
func Env(endpoint string) []string {
	return []string{"AWS_ENDPOINT_URL=" + endpoint, "AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=" + Key, "AWS_SECRET_ACCESS_KEY=" + Secret}
}

// ClientBlock returns the part of a client's configuration that gives access to the service at an endpoint.
func ClientBlock(t testing.TB, endpoint string) string {
	t.Helper()
	secret := filepath.Join(harness.TempDir(t), "secret")
	harness.WriteFile(t, secret, Secret)
	return fmt.Sprintf(`
  s3 "*" {
    endpoint        = %q
    region          = "us-east-1"
    path_style      = true
    access_key      = %q
    secret_key_file = %q
    writable        = true
  }`, endpoint, Key, secret)
}

// Install puts the service beside the agent under test, where scripts of any user find it.
func Install(t testing.TB) {
	t.Helper()
	if out, err := exec.Command("cp", "-n", harness.Tool(t, Program), harness.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// Scenario is a script for bash that needs Install. It serves a bucket at $S3_ADDRESS, calls configure with a file in the format of
// ~/.aws/config, and runs a command and a pipeline with the flags in $on. It prints ScenarioOutput.
const Scenario = `mkdir -p ~/s3/lake ~/.aws in
ROOT_ACCESS_KEY=` + Key + ` ROOT_SECRET_KEY=` + Secret + ` versitygw --quiet --port $S3_ADDRESS posix ~/s3 &> /dev/null & service=$!
until (: < /dev/tcp/${S3_ADDRESS/://}) 2> /dev/null; do sleep 0.02; done
printf '%s\n' [default] "endpoint_url = http://$S3_ADDRESS" 'aws_access_key_id = ` + Key + `' 'aws_secret_access_key = ` + Secret + `' \
  > ~/.aws/config
configure ~/.aws/config
upload() { agent run -q -resume -prune 'in/*' -o s3://lake/in -- cp {} {out}; }
daily() {
  agent run $on -q -resume -prune 's3://lake/in/*' -o s3://lake/out -- 'echo ran {/} >&2; tr a-z A-Z < {} > {out}' 2>&1 | sort
  (cd ~/s3/lake/out; grep . *)
}
echo one > in/a; echo two > in/b; echo three > in/c; upload; daily
echo new > in/a; rm in/b; upload; daily
cat > p.hcl <<'END'
job "p" {
  input "in" { source = "s3://lake/out/" }
  split { glob = "*" }
  shell = "cat ${item.path} > all/lines"
  output "all" { merge = "concat" }
}
END
agent run $on -q p.hcl -o s3://lake/piped; cat ~/s3/lake/piped/p/all/lines; find . -name '.sheaf-*'
kill $service; wait $service
`

// ScenarioOutput is what Scenario prints.
const ScenarioOutput = "ran a\nran b\nran c\na:ONE\nb:TWO\nc:THREE\nran a\na:NEW\nc:THREE\nNEW\nTHREE\n"

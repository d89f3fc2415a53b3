package s3

import (
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/internal/stall"
	"github.com/sheaf-run/agent/sheaf"
)

// maxSignatureAge is the maximum age of a signature when its request is sent. S3 rejects it after 15 minutes.
const maxSignatureAge = 5 * time.Minute

// stallTimeout is how long a download, a listing or an upload may make no progress before it is retried.
const stallTimeout = time.Minute

// maxIdleConns is the number of unused connections to a host that stay open: as many as a run's partitions use while they
// fetch their files.
const maxIdleConns = 128

// transports has the transport for each CA file, so that sources opened later use the connections of earlier ones.
var transports sync.Map

// sharedTransport returns the transport that trusts the system's CAs, and those in a file unless that is "".
func sharedTransport(caFile string) (*http.Transport, error) {
	if t, ok := transports.Load(caFile); ok {
		return t.(*http.Transport), nil
	}
	t, err := minio.DefaultTransport(true) // it can also send requests without TLS
	if err != nil {
		return nil, err
	}
	t.MaxIdleConnsPerHost, t.MaxIdleConns = maxIdleConns, 2*maxIdleConns
	if caFile != "" {
		if t.TLSClientConfig.RootCAs, err = loadCAs(caFile); err != nil {
			return nil, sheaf.Invalid.New("read the CA bundle").WithCause(err).WithHint("check AWS_CA_BUNDLE, or ca_bundle in your profile")
		}
	}
	shared, _ := transports.LoadOrStore(caFile, t)
	return shared.(*http.Transport), nil
}

func loadCAs(file string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%q has no certificate in PEM", file)
	}
	return pool, nil
}

// transport returns the transport for the bucket's requests.
func (b Bucket) transport() (http.RoundTripper, error) {
	base := b.Transport
	if base == nil {
		t, err := sharedTransport(b.CAFile)
		if err != nil {
			return nil, err
		}
		base = t
	}
	base = stall.Transport{Base: base, Limit: stallTimeout}
	if b.IsGoogle { // below the throttle, in which a token may expire
		base = googleTransport{base, b}
	}
	if b.Throttle == nil {
		return base, nil
	}
	return b.Throttle.Transport(signatureGuard{base}), nil
}

// signatureGuard rejects requests whose signature got too old while they waited. The library then signs them again.
type signatureGuard struct{ http.RoundTripper }

// RoundTrip sends a request.
func (f signatureGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	signed, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	if err != nil || time.Since(signed) <= maxSignatureAge {
		return f.RoundTripper.RoundTrip(r)
	}
	if r.Body != nil {
		_ = r.Body.Close() // as a RoundTripper must
	}
	return &http.Response{
		StatusCode: http.StatusServiceUnavailable, Status: "503 signed too long ago", Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{}, Body: io.NopCloser(strings.NewReader("")), Request: r,
	}, nil
}

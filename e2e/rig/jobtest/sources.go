package jobtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-car/v2/storage"
	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// FillBucket writes n objects of a few bytes below in/ to a bucket, and returns their digests by path.
func FillBucket(t *testing.T, g *s3test.Service, bucket string, n int) map[string]string {
	t.Helper()
	c := g.Client(t)
	want := map[string]string{}
	puts, ctx := errgroup.WithContext(t.Context())
	puts.SetLimit(16)
	for i := range n {
		name, content := fmt.Sprintf("%03d/object-%05d.txt", i/100, i), fmt.Sprintf("content of %d\n", i)
		want[name] = SHA256Hex(content)
		puts.Go(func() error {
			_, err := c.PutObject(ctx, bucket, "in/"+name, strings.NewReader(content), int64(len(content)),
				minio.PutObjectOptions{DisableMultipart: true})
			return err
		})
	}
	if err := puts.Wait(); err != nil {
		t.Fatal(err)
	}
	return want
}

// StartIPFSGateway serves the blocks of a CAR file, which may be created after the gateway.
func StartIPFSGateway(t *testing.T, path string) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f, err := os.Open(path)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		defer f.Close()
		c, err := cid.Decode(strings.TrimPrefix(r.URL.Path, "/ipfs/"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		blocks, err := storage.OpenReadable(f)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		block, err := blocks.Get(r.Context(), c.KeyString())
		if err != nil {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(block)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

package s3

import (
	"path"

	"github.com/sheaf-run/agent/sheaf"
)

// Writable returns the client for writing results below an s3:// URL, with the URL's key. The first
// writable bucket block with a matching pattern applies; without one the error has class Denied.
func Writable(buckets []Bucket, rawURL string) (client *Client, key string, err error) {
	bucket, key, version, err := parse(rawURL)
	if err == nil && version != "" {
		err = sheaf.Invalid.Errorf("%q names a version, which can only be read", rawURL).WithField("publish.to").
			WithHint("write s3://BUCKET/PREFIX, and a literal ? as %3F")
	}
	if err != nil {
		return nil, "", err
	}
	for _, b := range buckets {
		if ok, err := path.Match(b.Pattern, bucket); err != nil || !ok || !b.Writable {
			continue
		}
		client, err = connect(b, bucket)
		return client, key, err
	}
	return nil, "", sheaf.Denied.Errorf("the configuration of this client does not allow writing to bucket %q", bucket).
		WithField("publish.to").WithHintf("add writable = true to s3 %q in its client block", bucket)
}

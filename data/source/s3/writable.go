package s3

import (
	"github.com/sheaf-run/agent/sheaf"
)

// Writable returns the client for writing results below the URL of a bucket, with the URL's key. The first
// writable bucket block with a matching pattern applies; without one the error has class Denied.
func Writable(buckets []Bucket, rawURL string) (client *Client, key string, err error) {
	l, version, err := parse(rawURL)
	if err == nil && version != "" {
		err = sheaf.Invalid.Errorf("%q names a version, which can only be read", rawURL).WithField("publish.to").
			WithHint("write s3://BUCKET/PREFIX, and a literal ? as %3F")
	}
	if err != nil {
		return nil, "", err
	}
	for _, b := range buckets {
		if !b.matches(l) || !b.Writable {
			continue
		}
		client, err = connect(b, l.Bucket)
		return client, l.Key, err
	}
	return nil, "", sheaf.Denied.Errorf("the configuration of this client does not allow writing to bucket %q", l.Bucket).
		WithField("publish.to").WithHintf("add writable = true to %s %q in its client block", l.Scheme, l.Bucket)
}

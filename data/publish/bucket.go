package publish

import (
	"context"
	"io"

	"github.com/sheaf-run/agent/data/bucket"
)

// bucketDestination is a prefix in a bucket.
type bucketDestination struct{ *bucket.Prefix }

// Put uploads an object. Buckets have no links: the target is uploaded under its own name.
func (b bucketDestination) Put(ctx context.Context, o Object, open func() (io.ReadCloser, error)) error {
	if o.Link != "" {
		return nil
	}
	_, err := b.Prefix.Put(ctx, bucket.Object{Name: o.Name, Size: o.Size, ContentType: bucket.BinaryType, Open: open})
	return err
}

// Get reads an object.
func (b bucketDestination) Get(ctx context.Context, name string) (data []byte, version string, err error) {
	version, err = b.Read(ctx, name, func(body io.Reader) (err error) {
		data, err = readSmall(body)
		return err
	})
	return data, version, err
}

// Sync does nothing: a successful upload is durable.
func (bucketDestination) Sync(context.Context) error { return nil }

// Close does nothing: connections belong to the process.
func (bucketDestination) Close() error { return nil }

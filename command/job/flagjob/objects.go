package flagjob

import (
	"context"
	"io"
	"path"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// openTable opens a file, or an object of a bucket with the user's settings.
func openTable(ctx context.Context, name string) (io.ReadCloser, error) {
	if !schemes.IsBucket(name) {
		return netfs.Open(name)
	}
	src, err := s3.Opener(s3.UserBuckets())(name)
	if err != nil {
		return nil, err
	}
	if _, isObject := s3.Root(src); !isObject {
		return nil, sheaf.NotFound.Errorf("there is no object %q", name)
	}
	object, _ := s3.ParseLocation(name) // it was opened
	return src.Open(ctx, path.Base(object.Key), "")
}

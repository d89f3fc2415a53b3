package s3

import (
	"context"
	"io"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Transfer returns a reader of an object in the version that its identity names, and its size. Nothing is sent before
// the first read, and one request is enough: every response must have the ETag. ok is false if the identity is not one
// of this source.
func (s *bucketSource) Transfer(ctx context.Context, rel, identity string) (body io.ReadCloser, size int64, ok bool) {
	key, err := s.key(rel)
	if _, known := parseETag(identity); err != nil || !known {
		return nil, 0, false
	}
	size, err = strconv.ParseInt(identity[strings.LastIndexByte(identity, ':')+1:], 10, 64)
	if err != nil || size < 0 {
		return nil, 0, false
	}
	return s.newObject(ctx, key, s.version, sheaf.Entry{Path: rel, Kind: sheaf.EntryFile, Size: size, Tag: identity}), size, true
}

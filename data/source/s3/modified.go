package s3

import (
	"context"
	"fmt"
	"time"
)

// Modified returns when an object was last written. Entries have no time, since an object that is written again with the same
// content keeps its identity.
func (s *bucketSource) Modified(ctx context.Context, rel string) (time.Time, error) {
	key, err := s.key(rel)
	if err != nil {
		return time.Time{}, err
	}
	info, err := s.statObject(ctx, key, s.version)
	if err != nil {
		return time.Time{}, s.wrapError(fmt.Sprintf("stat %q", rel), readPermission, err)
	}
	return info.LastModified, nil
}

package bucket

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"
)

// Delete deletes an object unless it has changed since it was listed, and reports whether it is gone. In a bucket with versions, that
// adds a delete marker.
func (b *Prefix) Delete(ctx context.Context, name string, isListed func(etag string, size int64) bool) (gone bool, err error) {
	err = b.retry(ctx, "delete "+name, permDelete, func() error {
		info, err := b.client.StatObject(ctx, b.bucket, b.prefix+name, minio.StatObjectOptions{})
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusNotFound:
			gone = true
			return nil
		case status == http.StatusForbidden: // a writer need not be allowed to read, and then the listing decides
		case err != nil, !isListed(info.ETag, info.Size):
			return err
		}
		err = b.client.RemoveObject(ctx, b.bucket, b.prefix+name, minio.RemoveObjectOptions{})
		gone = err == nil
		return err
	})
	return gone, err
}

// Clear deletes the objects and aborts the unfinished uploads below a directory, whoever has written them, except those for which keep
// returns true.
func (b *Prefix) Clear(ctx context.Context, dir string, keep func(string, bool) bool) error {
	err := b.retry(ctx, "clear "+dir, permDelete, func() error {
		listing, cancel := context.WithCancel(ctx)
		defer cancel()
		toDelete := make(chan minio.ObjectInfo)
		listed := make(chan error, 1)
		go func() {
			defer close(toDelete)
			for o := range b.client.ListObjects(listing, b.bucket,
				minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true}) {
				if o.Err != nil {
					listed <- permissionError{o.Err, permList}
					return
				}
				if keep(strings.TrimPrefix(o.Key, b.prefix), true) {
					continue
				}
				select {
				case toDelete <- o:
				case <-listing.Done():
					listed <- listing.Err()
					return
				}
			}
			listed <- nil
		}()
		firstErr := b.deleteAll(ctx, toDelete)
		cancel()
		if err := <-listed; firstErr == nil {
			firstErr = err
		}
		return firstErr
	})
	if err != nil {
		return err
	}
	uploads, err := b.listUploads(ctx, dir+"/")
	if err != nil {
		return err
	}
	return b.abortAll(ctx, slices.DeleteFunc(uploads, func(u upload) bool { return keep(u.name, false) }))
}

// ClearVersions deletes the versions and delete markers that [Prefix.Clear] has left below a directory, if the bucket has versions and
// allows that. Otherwise they stay for its lifecycle rules.
func (b *Prefix) ClearVersions(ctx context.Context, dir string, keep func(string, bool) bool) {
	if b.client.IsGoogle() {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	versions := make(chan minio.ObjectInfo)
	go func() {
		defer close(versions)
		for o := range b.client.ListObjects(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true,
			WithVersions: true}) {
			if o.Err != nil || o.VersionID == "" || keep(strings.TrimPrefix(o.Key, b.prefix), true) {
				continue
			}
			select {
			case versions <- o:
			case <-ctx.Done():
			}
		}
	}()
	_ = b.deleteAll(ctx, versions) // see above
}

// deleteAll deletes objects, and returns the first error.
func (b *Prefix) deleteAll(ctx context.Context, objects <-chan minio.ObjectInfo) (firstErr error) {
	unlessGone := func(err error) error {
		if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
			return nil
		}
		return err
	}
	if !b.client.IsGoogle() {
		for r := range b.client.RemoveObjects(ctx, b.bucket, objects, minio.RemoveObjectsOptions{}) {
			if firstErr == nil {
				firstErr = unlessGone(r.Err)
			}
		}
		return firstErr
	}
	group, deleting := errgroup.WithContext(ctx)
	group.SetLimit(maxUploads)
	for o := range objects {
		if deleting.Err() != nil {
			break
		}
		group.Go(func() error {
			return unlessGone(b.client.RemoveObject(deleting, b.bucket, o.Key, minio.RemoveObjectOptions{}))
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

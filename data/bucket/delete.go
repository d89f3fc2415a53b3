package bucket

import (
	"cmp"
	"context"
	"net/http"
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
	return b.retry(ctx, "clear "+dir, permDelete, func() error {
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
		if firstErr != nil {
			return firstErr
		}
		return b.abortUploads(ctx, dir, keep)
	})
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

// abortUploads aborts unfinished multipart uploads.
func (b *Prefix) abortUploads(ctx context.Context, dir string, keep func(string, bool) bool) error {
	core := minio.Core{Client: b.client.Client}
	for u := range b.client.ListIncompleteUploads(ctx, b.bucket, b.prefix+dir+"/", true) {
		switch {
		case u.Err != nil && minio.ToErrorResponse(u.Err).Code == minio.NoSuchUpload:
			return nil // some services return this if there are none
		case u.Err != nil:
			return permissionError{u.Err, permListUploads}
		case keep(strings.TrimPrefix(u.Key, b.prefix), false):
			continue
		}
		if err := core.AbortMultipartUpload(ctx, b.bucket, u.Key, u.UploadID); err != nil &&
			minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
			return permissionError{err, permAbortUpload}
		}
	}
	return nil
}

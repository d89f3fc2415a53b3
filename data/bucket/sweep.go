package bucket

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/sheaf"
)

// markerLifetime is the time after a marker in which its upload begins. A later one is another program's. Tests lower it.
var markerLifetime = time.Minute

// upload is a multipart upload that is not complete.
type upload struct {
	name, id string
	began    time.Time // by the service's clock
}

// SweepUploads aborts the pending uploads of a run whose names it may abort, and reports whether the run has others. It aborts each by
// its ID, and only if the run has marked its name shortly before it began, and later than any other run.
func (b *Prefix) SweepUploads(ctx context.Context, run sheaf.RunID, mayAbort func(name string) bool) (hasOthers bool, err error) {
	own, err := b.listUploads(ctx, markerName(run, ""))
	if err != nil {
		return false, err
	}
	if len(own) == 0 { // MinIO lists only the uploads of a whole key
		if own, err = b.listUploads(ctx, ProbeName(run)); err != nil || len(own) == 0 {
			return false, err
		}
	}
	all, err := b.listUploads(ctx, "")
	if err != nil {
		return false, err
	}
	markers, err := b.listUploads(ctx, markerDir+"/") // last, so that it has the marker of each upload above
	if err != nil {
		return false, err
	}
	ownMarks, othersMarks := map[string][]time.Time{}, map[string][]time.Time{}
	for _, m := range markers {
		owner, name, _ := strings.Cut(strings.TrimPrefix(m.name, markerDir+"/"), "/")
		if owner == string(run) {
			ownMarks[name] = append(ownMarks[name], m.began)
		} else {
			othersMarks[name] = append(othersMarks[name], m.began)
		}
	}
	all = slices.DeleteFunc(all, func(u upload) bool {
		if u.name == probeName { // CheckWritable was interrupted. Nobody completes one
			return false
		}
		own, others := lastMark(ownMarks[u.name], u), lastMark(othersMarks[u.name], u)
		return !own.After(others) || u.began.Sub(own) > markerLifetime || !mayAbort(u.name)
	})
	if err := b.abortAll(ctx, all); err != nil {
		return false, err
	}
	done := slices.DeleteFunc(slices.Clone(own), func(m upload) bool {
		name := strings.TrimPrefix(m.name, markerName(run, ""))
		return name != probeName && !mayAbort(name)
	})
	return len(done) < len(own), b.abortAll(ctx, done)
}

// sweepProbes aborts the uploads of CheckWritable, if it can: they are empty, and the user may lack the permission to list them.
func (b *Prefix) sweepProbes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, abortTimeout)
	defer cancel()
	if list, err := b.listUploads(ctx, probeName); err == nil {
		_ = b.abortAll(ctx, slices.DeleteFunc(list, func(u upload) bool { return u.name != probeName }))
	}
}

// lastMark returns the last of some times that does not follow the beginning of an upload, or the zero time.
func lastMark(marks []time.Time, u upload) (last time.Time) {
	for _, mark := range marks {
		if !mark.After(u.began) && mark.After(last) {
			last = mark
		}
	}
	return last
}

// listUploads lists the uploads whose names have a prefix.
func (b *Prefix) listUploads(ctx context.Context, prefix string) (list []upload, err error) {
	err = b.retry(ctx, "list uploads", permListUploads, func() error {
		list = nil
		for u := range b.client.ListIncompleteUploads(ctx, b.bucket, b.prefix+prefix, true) {
			if isNoSuchUpload(u.Err) { // some services return this if there are none
				return nil
			} else if u.Err != nil {
				return u.Err
			}
			list = append(list, upload{name: strings.TrimPrefix(u.Key, b.prefix), id: u.UploadID, began: u.Initiated})
		}
		return ctx.Err()
	})
	return list, err
}

// abortAll aborts uploads concurrently, until the first error.
func (b *Prefix) abortAll(ctx context.Context, list []upload) error {
	group, aborting := errgroup.WithContext(ctx)
	group.SetLimit(maxUploads)
	for i := 0; i < len(list) && aborting.Err() == nil; i++ {
		group.Go(func() error {
			return b.retry(aborting, "abort the upload of "+list[i].name, permAbortUpload, func() error {
				if err := b.core().AbortMultipartUpload(aborting, b.bucket, b.prefix+list[i].name, list[i].id); !isNoSuchUpload(err) {
					return err
				}
				return nil
			})
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

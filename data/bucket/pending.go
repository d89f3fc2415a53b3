package bucket

import (
	"context"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// markerDir has an empty upload for each pending one, below the ID of its run. Like the pending upload it is no object, and a
	// lifecycle rule removes it. It is the only record that a killed node leaves.
	markerDir = ".sheaf-uploads"
	// executionKey is the metadata that tells the object of a pending upload from any other of its name.
	executionKey = "Sheaf-Execution"
	// lateReplyTimeout is how long a cancelled request for an upload waits for its reply. It covers several retransmissions.
	lateReplyTimeout = time.Minute
)

func markerName(run sheaf.RunID, name string) string {
	return markerDir + "/" + string(run) + "/" + name
}

// ProbeName returns the name of the upload with which the nodes of a run prove that they reach the bucket of its command.
func ProbeName(run sheaf.RunID) string { return markerName(run, probeName) }

// BeginProbe begins an upload that is never completed. Abort must follow.
func (b *Prefix) BeginProbe(ctx context.Context, name string) (upload string, err error) {
	err = b.retry(ctx, "write objects", permWrite, func() error {
		upload, err = b.createUpload(ctx, name, b.client.PutOptions(BinaryType))
		return err
	})
	return upload, err
}

// createUpload begins an upload. If ctx ends first, the request continues in the background, to learn the upload's ID and abort it. No
// sweep may follow: the node may have been frozen until after the last one.
func (b *Prefix) createUpload(ctx context.Context, name string, opts minio.PutObjectOptions) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	type reply struct {
		upload string
		err    error
	}
	replies := make(chan reply)
	request, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer cancel()
		upload, err := b.core().NewMultipartUpload(request, b.bucket, b.prefix+name, opts)
		select {
		case replies <- reply{upload, err}:
		case <-ctx.Done():
			if err == nil {
				b.Abort(ctx, name, upload)
			}
		}
	}()
	select {
	case r := <-replies:
		return r.upload, r.err
	case <-ctx.Done():
		time.AfterFunc(lateReplyTimeout, cancel)
		return "", ctx.Err()
	}
}

// AnswerProbe fails unless this is the bucket of BeginProbe, and is writable.
func (b *Prefix) AnswerProbe(ctx context.Context, name, upload string) error {
	return b.retry(ctx, "write objects", permWrite, func() error {
		_, err := b.putPart(ctx, name, upload, 1, []byte{0})
		if isNoSuchUpload(err) {
			return sheaf.Conflict.New("the name of the bucket means another bucket there")
		}
		return err
	})
}

// Abort discards an upload, if it can.
func (b *Prefix) Abort(ctx context.Context, name, upload string) { b.abort(ctx, b.prefix+name, upload) }

func isNoSuchUpload(err error) bool { return minio.ToErrorResponse(err).Code == minio.NoSuchUpload }

// Begin sends all bytes of an object for an execution of a run. The object appears only with Complete.
func (b *Prefix) Begin(ctx context.Context, o Object, run sheaf.RunID, execution sheaf.ExecutionID) (*sheaf.FileObject, error) {
	if err := b.checkName(markerName(run, o.Name)); err != nil {
		return nil, err
	}
	marker, err := b.BeginProbe(ctx, markerName(run, o.Name))
	if err != nil {
		return nil, err
	}
	pending, opts := &sheaf.FileObject{}, b.client.PutOptions(o.contentType())
	opts.UserMetadata = map[string]string{executionKey: string(execution)}
	counted, requests := countRequests(ctx)
	err = b.retry(ctx, "write "+o.Name, permWrite, func() (err error) {
		pending.Upload, err = b.createUpload(counted, o.Name, opts)
		return err
	})
	if err != nil {
		return nil, err
	}
	if requests.Load() == 1 { // otherwise a lost reply may have had the ID of another upload
		pending.Marker = marker
	}
	if pending.ETags, err = b.fillPending(ctx, o, pending.Upload); err != nil {
		b.Abort(ctx, o.Name, pending.Upload) // a part that is under way may outlast this, so the marker stays for the sweep
		return nil, err
	}
	return pending, nil
}

func (b *Prefix) fillPending(ctx context.Context, o Object, upload string) (etags []string, err error) {
	var parts []minio.CompletePart
	err = b.retry(ctx, "write "+o.Name, permWrite, func() error {
		body, err := o.Open()
		if err != nil {
			return &readError{err}
		}
		defer body.Close()
		if parts, err = b.fillUpload(ctx, o, upload, body); isNoSuchUpload(err) {
			return errAborted
		}
		return err
	})
	for _, part := range parts {
		etags = append(etags, part.ETag)
	}
	return etags, err
}

var errAborted = sheaf.Invalid.New("its upload was aborted").WithHint("check the bucket's lifecycle rules, and run the item again")

// Discard aborts the upload of Begin. If it cannot, the marker stays for [Prefix.SweepUploads].
func (b *Prefix) Discard(ctx context.Context, run sheaf.RunID, name string, pending *sheaf.FileObject) {
	if b.abort(ctx, b.prefix+name, pending.Upload) && pending.Marker != "" {
		b.Abort(ctx, markerName(run, name), pending.Marker)
	}
}

// Complete makes the object of Begin appear, and returns its ETag.
func (b *Prefix) Complete(ctx context.Context, name string, run sheaf.RunID, execution sheaf.ExecutionID,
	pending *sheaf.FileObject) (etag string, err error) {
	parts := make([]minio.CompletePart, len(pending.ETags))
	for i, etag := range pending.ETags {
		parts[i] = minio.CompletePart{PartNumber: i + 1, ETag: etag}
	}
	err = b.retry(ctx, "complete "+name, permWrite, func() error {
		var completeErr error
		if etag, completeErr = b.completeUpload(ctx, name, pending.Upload, parts); completeErr != nil && !isNoSuchUpload(completeErr) {
			return completeErr
		}
		// An upload is also unknown after a lost reply, and some services report success for an unknown one if any object is there.
		info, err := b.client.StatObject(ctx, b.bucket, b.prefix+name, minio.StatObjectOptions{})
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusForbidden && completeErr == nil: // a writer need not be allowed to read
			return nil
		case status == http.StatusNotFound, err == nil && !isFrom(info, execution):
			return errAborted
		}
		etag = info.ETag
		return err
	})
	if err == nil && pending.Marker != "" {
		b.Abort(ctx, markerName(run, name), pending.Marker)
	}
	return etag, err
}

func isFrom(info minio.ObjectInfo, execution sheaf.ExecutionID) bool {
	return info.UserMetadata[executionKey] == string(execution)
}

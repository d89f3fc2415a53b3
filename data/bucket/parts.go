package bucket

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"sync"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// minPartBytes is the size of a part, unless an object would have more than maxParts. Each is in memory while it is sent.
	minPartBytes = 8 << 20
	maxParts     = 10_000
	// maxBorrowedBytes is the memory that all uploads of the process may use besides their own buffers.
	maxBorrowedBytes = 120 << 20
)

var borrowable = semaphore.NewWeighted(maxBorrowedBytes)

// spare has the unused buffers of minPartBytes while any upload is under way. A sync.Pool would lose some, and exceed the bounds.
var spare struct {
	sync.Mutex
	uploads int
	buffers [][]byte
}

// putParts uploads an object in parts. The library's PutObject would send it to Google Cloud Storage in one request and buffer it in
// memory.
func (b *Prefix) putParts(ctx context.Context, o Object, body io.Reader, opts minio.PutObjectOptions) (etag string, err error) {
	upload, err := b.core().NewMultipartUpload(ctx, b.bucket, b.prefix+o.Name, opts)
	if err != nil {
		return "", err
	}
	parts, err := b.fillUpload(ctx, o, upload, body)
	if err == nil {
		etag, err = b.completeUpload(ctx, o.Name, upload, parts)
	}
	if err != nil {
		b.abort(ctx, b.prefix+o.Name, upload)
	}
	return etag, err
}

// fillUpload sends the parts of an upload.
func (b *Prefix) fillUpload(ctx context.Context, o Object, upload string, body io.Reader) ([]minio.CompletePart, error) {
	return sendParts(ctx, body, o.Size, func(ctx context.Context, number int, data []byte) (string, error) {
		return b.putPart(ctx, o.Name, upload, number, data)
	})
}

func (b *Prefix) putPart(ctx context.Context, name, upload string, number int, data []byte) (etag string, err error) {
	// The checksum protects the part, since not every service accepts signed streams.
	part, err := b.core().PutObjectPart(ctx, b.bucket, b.prefix+name, upload, number, bytes.NewReader(data), int64(len(data)),
		minio.PutObjectPartOptions{Md5Base64: b.checksum(data), DisableContentSha256: true})
	return part.ETag, err
}

func (b *Prefix) completeUpload(ctx context.Context, name, upload string, parts []minio.CompletePart) (etag string, err error) {
	info, err := b.core().CompleteMultipartUpload(ctx, b.bucket, b.prefix+name, upload, parts, minio.PutObjectOptions{})
	return info.ETag, err
}

// sendParts reads a body in order, because its reader may hash it, and sends its parts concurrently.
func sendParts(ctx context.Context, body io.Reader, size int64,
	send func(ctx context.Context, number int, data []byte) (etag string, err error)) ([]minio.CompletePart, error) {
	buffers := newPartBuffers(bufferSize(size))
	defer buffers.release()
	parts := make([]minio.CompletePart, (size+buffers.size-1)/buffers.size)
	group, sending := errgroup.WithContext(ctx) // an error cancels no request: a part that arrives after the abort would stay
	for i := range parts {
		buffer := buffers.take()
		if sending.Err() != nil {
			return nil, cmp.Or(group.Wait(), ctx.Err())
		}
		data := buffer[:min(buffers.size, size-int64(i)*buffers.size)]
		if err := readPart(body, data, i == len(parts)-1); err != nil {
			_ = group.Wait() // the upload has failed anyway
			return nil, err
		}
		group.Go(func() (err error) {
			defer func() { buffers.idle <- buffer }()
			parts[i].PartNumber = i + 1
			parts[i].ETag, err = send(ctx, i+1, data)
			return err
		})
	}
	return parts, group.Wait()
}

func readPart(body io.Reader, data []byte, isLast bool) error {
	if _, err := io.ReadFull(body, data); err != nil {
		return &readError{err}
	}
	if isLast {
		return expectEOF(body)
	}
	return nil
}

// partBuffers are the buffers of one upload. It owns the first, and borrows the others. Borrowing never waits, so it cannot deadlock
// with a [Limiter].
type partBuffers struct {
	size int64
	all  [][]byte
	idle chan []byte
}

func newPartBuffers(size int64) *partBuffers {
	spare.Lock()
	defer spare.Unlock()
	spare.uploads++
	return &partBuffers{size: size, idle: make(chan []byte, 1+maxBorrowedBytes/size)}
}

// take returns a buffer that no request uses. It waits for one of its own if none can be borrowed.
func (p *partBuffers) take() []byte {
	if len(p.idle) > 0 || len(p.all) > 0 && !borrowable.TryAcquire(p.size) {
		return <-p.idle
	}
	spare.Lock()
	defer spare.Unlock()
	var buffer []byte
	if last := len(spare.buffers) - 1; p.size == minPartBytes && last >= 0 {
		buffer, spare.buffers = spare.buffers[last], spare.buffers[:last]
	} else {
		buffer = make([]byte, p.size)
	}
	p.all = append(p.all, buffer)
	return buffer
}

// release ends the use of all buffers.
func (p *partBuffers) release() {
	spare.Lock()
	defer spare.Unlock()
	if spare.uploads--; spare.uploads == 0 {
		spare.buffers = nil
	} else if p.size == minPartBytes {
		spare.buffers = append(spare.buffers, p.all...)
	}
	borrowable.Release(p.size * int64(max(len(p.all)-1, 0)))
}

// Package direct sends the files of outputs to the bucket of their run, before their results are reported. Nothing that it sends is
// visible under its final name. A file that it does not send stays on the node, and takes the usual way.
package direct

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minBytes is the size from which a file is worth the further requests.
	minBytes = 128 << 10
	// probeTimeout bounds the proof that the node reaches the bucket. A firewall may drop its packets.
	probeTimeout = 20 * time.Second
	// relayTime is how long a node relays outputs after an error that may pass.
	relayTime = time.Minute
	// discardTimeout bounds the removal of what an attempt has sent in vain.
	discardTimeout = 30 * time.Second
)

// limiter bounds the memory of the uploads of all runs.
var limiter = bucket.NewLimiter()

// Sender sends the outputs of one run. Its methods may be called concurrently.
type Sender struct {
	Run     sheaf.RunID
	Job     *sheaf.Job
	Store   *store.Run
	Buckets []s3.Bucket // of the job's namespace
	// FindHolder is set on a transient client. It returns a holder for an attempt with objects, and ctx with the token for it.
	FindHolder func(ctx context.Context, k store.Key) (_ context.Context, holder wire.NodesClient, done func(), err error)
	// Warn tells the user why outputs are relayed.
	Warn func(message string)

	probing sync.Mutex // held during a probe

	mu      sync.Mutex
	to      *bucket.Prefix // nil until a probe has succeeded
	retryAt time.Time      // until then, outputs are relayed
}

func (s *Sender) bucket() output.Bucket {
	b := delivery.Bucket(s.Job)
	return output.Bucket{URL: b.Url, Namespace: b.Namespace, Dir: b.Dir}
}

// Send sends the files of an attempt that it can, and returns the manifest that says so.
func (s *Sender) Send(ctx context.Context, k store.Key, generation uint32, manifest []byte) []byte {
	m, err := output.Decode(manifest)
	hasLink := slices.ContainsFunc(m.Files, func(f sheaf.File) bool { return f.Link != "" }) // readers follow those on the disk
	if err != nil || hasLink || !slices.ContainsFunc(m.Files, s.isWanted) {
		return manifest
	}
	to := s.open(ctx, k)
	if to == nil {
		return manifest
	}
	group, attempt := limiter.NewGroup(ctx), s.attempt(k, generation)
	for i, f := range m.Files {
		if o := attempt; s.isWanted(f) {
			o.File = &m.Files[i]
			group.Go(f.Size, func() error { return s.sendFile(ctx, to, o) })
		}
	}
	s.fail(ctx, group.Wait())
	return m.Encode()
}

// attempt returns an object without a file.
func (s *Sender) attempt(k store.Key, generation uint32) output.Object {
	return output.Object{Bucket: s.bucket(), Run: s.Run, Generation: generation, Partition: k.Partition, Attempt: k.Attempt}
}

// isWanted reports whether a file is large enough, and has a name in the bucket that depends on no other partition.
func (s *Sender) isWanted(f sheaf.File) bool {
	if f.Size < minBytes {
		return false
	}
	if s.Job.Publish == nil {
		return strings.HasPrefix(f.Path, s.bucket().Dir)
	}
	o := s.output(f.Output)
	return o.Merge == sheaf.MergeNone || o.Merge != sheaf.MergeConcat && cmp.Or(o.OnConflict, sheaf.ConflictError) == sheaf.ConflictError
}

func (s *Sender) output(name string) sheaf.Output {
	return s.Job.Outputs[slices.IndexFunc(s.Job.Outputs, func(o sheaf.Output) bool { return o.Name == name })]
}

func (s *Sender) sendFile(ctx context.Context, to *bucket.Prefix, o output.Object) (err error) {
	f, k := o.File, store.Key{Partition: o.Partition, Attempt: o.Attempt}
	content := bucket.Object{Size: f.Size, Open: func() (io.ReadCloser, error) {
		file, _, err := s.Store.OpenWithSize(k, f.Output, f.Path)
		if err != nil {
			return nil, err
		}
		return &verifiedFile{file, sha256.New(), f.SHA256}, nil
	}}
	sent := &sheaf.FileObject{}
	if s.Job.Publish == nil {
		content.Name = strings.TrimPrefix(f.Path, o.Bucket.Dir)
		sent, err = to.Begin(ctx, content, s.Run, o.Execution())
	} else {
		if sent.Nested = s.output(f.Output).Merge == sheaf.MergeNone; !publish.KeepsName(to, o, sent.Nested) {
			return nil
		}
		content.Name, content.ContentType = publish.PartName(o), bucket.BinaryType
		sent.ETags = make([]string, 1)
		sent.ETags[0], err = to.Put(ctx, content)
	}
	if err != nil && bucket.ConcernsOneObject(err) {
		s.warn(ctx, errors.New("the service has rejected single files"))
		return nil // the usual way reports the reason, if it has the same
	} else if err != nil {
		return err
	}
	f.Object = sent
	return nil
}

// RemoveSent deletes the files of an attempt that Send has sent. Its record must be durable, or a restart could collect the rest alone.
func (s *Sender) RemoveSent(k store.Key) {
	rec, err := s.Store.Record(k.Partition, k.Attempt)
	if err != nil {
		return // it was deleted meanwhile
	}
	m, _ := output.Decode(rec.Manifest) // Send has encoded it
	for _, f := range m.Files {
		if f.Object != nil {
			_ = s.Store.RemoveFile(k, f.Output, f.Path) // otherwise it goes with its run
		}
	}
}

// Discard removes what Send has sent for an attempt that the log will never commit. What it misses goes with the run.
func (s *Sender) Discard(ctx context.Context, k store.Key, generation uint32, manifest []byte) {
	to, _ := s.state()
	if to == nil || !output.HasObjects(manifest) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	m, _ := output.Decode(manifest) // Send has encoded it
	o := s.attempt(k, generation)
	for _, f := range m.Files {
		switch o.File = &f; {
		case f.Object == nil || ctx.Err() != nil:
		case s.Job.Publish == nil:
			to.Discard(ctx, s.Run, strings.TrimPrefix(f.Path, o.Bucket.Dir), f.Object)
		default:
			_ = to.Remove(ctx, publish.PartName(o)) // a pool may have no permission for it
		}
	}
}

// verifiedFile fails at its end if it has changed since it was collected. No holder checks it later.
type verifiedFile struct {
	io.ReadCloser
	sum  hash.Hash
	want string
}

func (v *verifiedFile) Read(b []byte) (int, error) {
	n, err := v.ReadCloser.Read(b)
	v.sum.Write(b[:n])
	if errors.Is(err, io.EOF) && hex.EncodeToString(v.sum.Sum(nil)) != v.want {
		err = sheaf.Invalid.New("it has changed since its task ended")
	}
	return n, err
}

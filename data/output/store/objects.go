package store

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/sheaf-run/agent/data/output"
)

// bucketName is the file of a run that has its [output.Bucket].
const bucketName = "bucket.json"

// objectIndex finds the files of a run that are in its bucket.
type objectIndex struct {
	mu     sync.Mutex
	bucket *output.Bucket // nil until it is found
	last   Record         // the files of one attempt are mostly read together
}

// SetBucket records the bucket of the run. It must precede the first record with an object.
func (r *Run) SetBucket(b output.Bucket) error {
	r.objects.mu.Lock()
	defer r.objects.mu.Unlock()
	if r.objects.bucket != nil && *r.objects.bucket == b {
		return nil
	}
	data, _ := json.Marshal(b) // it has only strings
	if err := r.writeFile(bucketName, data); err != nil {
		return err
	}
	r.objects.bucket = &b
	return nil
}

// writeFile durably replaces a small file of the run.
func (r *Run) writeFile(name string, data []byte) error {
	r.mu.Lock()
	err := r.makeDir()
	r.mu.Unlock()
	if err == nil {
		err = r.store.disk.WriteFile(filepath.Join(r.dir, name), data)
	}
	if err != nil {
		return wrapIOError("write "+name+" of run "+string(r.id), r.dir, err)
	}
	return nil
}

// Object returns a file of an attempt if its bytes are in the run's bucket.
func (r *Run) Object(k Key, outputName, path string) (o output.Object, ok bool) {
	index := &r.objects
	index.mu.Lock()
	defer index.mu.Unlock()
	if index.bucket == nil {
		var b output.Bucket
		if data, err := os.ReadFile(filepath.Join(r.dir, bucketName)); err != nil || json.Unmarshal(data, &b) != nil {
			return o, false
		}
		index.bucket = &b
	}
	if index.last.Manifest == nil || (Key{index.last.Partition, index.last.Attempt}) != k {
		index.last, _ = r.Record(k.Partition, k.Attempt) // without it, the file is missing
	}
	f := output.Search(index.last.Manifest, outputName, path)
	if f == nil || f.Object == nil {
		return o, false
	}
	return output.Object{Bucket: *index.bucket, Run: r.id, Generation: index.last.Generation, Partition: k.Partition, Attempt: k.Attempt,
		File: f}, true
}

// Open is [Run.OpenWithSize] for a file that may be in the run's bucket.
func (r *Run) Open(k Key, outputName, path string) (io.ReadSeekCloser, int64, error) {
	local, size, err := r.OpenWithSize(k, outputName, path)
	if err == nil {
		return local, size, nil
	}
	if o, ok := r.Object(k, outputName, path); ok && r.store.openObject != nil {
		remote, err := r.store.openObject(o)
		return remote, o.File.Size, err
	}
	return nil, 0, err
}

// RemoveFile removes a file of an attempt, once it is in the run's bucket.
func (r *Run) RemoveFile(k Key, outputName, path string) error {
	root, err := os.OpenRoot(r.attemptDir("out", k))
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	return root.Remove(outputName + "/" + path)
}

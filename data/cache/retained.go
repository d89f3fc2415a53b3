package cache

import "sync"

// retainedFiles has one use of the latest version of each file that a source has fetched.
type retainedFiles struct {
	mu     sync.Mutex
	files  map[string]*file // by path in the source
	closed bool
}

// add retains a file that the caller is using.
func (r *retainedFiles) add(c *Cache, rel string, key Key) {
	digest := key.digest()
	r.mu.Lock()
	defer r.mu.Unlock()
	previous := r.files[rel]
	if r.closed || previous != nil && previous.digest == digest {
		return
	}
	if r.files == nil {
		r.files = map[string]*file{}
	}
	c.mu.Lock()
	r.files[rel] = c.files[digest]
	c.use(r.files[rel])
	c.mu.Unlock()
	if previous != nil {
		c.release(previous)
	}
}

func (r *retainedFiles) close(c *Cache) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.files {
		c.release(f)
	}
	r.files, r.closed = nil, true
}

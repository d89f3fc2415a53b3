package wasm

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/wait"
)

// userCache keeps compiled code for later local runs, whose stores are temporary. A run works on its own copy, so any entry may be deleted
// at any time. If the cache does not work, modules are compiled.
type userCache struct{ store }

// compileCached is [spawner.compile] with the user's cache, if there is one.
func (s *spawner) compileCached(ctx context.Context, ref moduleRef) (minMemory uint64, err error) {
	cache := userCache{store{os.Getenv(schema.ModuleCacheVariable)}}
	if cache.dir == "" || os.MkdirAll(cache.dir, 0o700) != nil {
		return s.compile(ctx, ref)
	}
	defer cache.lock(ctx, ref.digest)()
	kept, own := filepath.Join(cache.dir, ref.digest), filepath.Join(ref.dir, cacheDir)
	_ = os.CopyFS(own, os.DirFS(kept)) // what is missing is compiled
	restored := treeBytes(own)
	minMemory, err = s.compile(ctx, ref)
	if err != nil && restored > 0 && ctx.Err() == nil && os.RemoveAll(own) == nil && os.RemoveAll(kept) == nil { // it may be corrupt
		restored = 0
		minMemory, err = s.compile(ctx, ref)
	}
	if err == nil && treeBytes(own) != restored {
		cache.save(own, kept)
	}
	now := time.Now()
	_ = os.Chtimes(kept, now, now) // only the order matters, for evict
	return minMemory, err
}

// lock waits until no other command compiles a module, or one with the same first digit: so there are few lock files, which must stay.
func (c userCache) lock(ctx context.Context, digest string) (unlock func()) {
	f, err := os.OpenFile(filepath.Join(c.dir, digest[:1]+".lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, compileCPU) // the other command may be stopped
	defer cancel()
	for !filelock.Try(f, filelock.Exclusive) && wait.Sleep(ctx, 50*time.Millisecond) == nil {
	}
	return func() { _ = f.Close() }
}

// save replaces an entry, and keeps the cache within its bound.
func (c userCache) save(from, entry string) {
	temp, err := os.MkdirTemp(c.dir, "new-")
	if err != nil {
		return
	}
	defer func() { _ = os.RemoveAll(temp) }() // otherwise it is evicted one day
	if os.CopyFS(temp, os.DirFS(from)) == nil && os.RemoveAll(entry) == nil {
		_ = os.Rename(temp, entry) // then the next run compiles again
	}
	c.evict(func(_ string, remove func() error) bool { return remove() == nil })
}

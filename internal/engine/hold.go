package engine

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/filelock"
)

// With Docker's containerd store, a build deletes the image that had its tag. So a command gives its images a tag of its own. The name of
// that tag is a directory in the cache, whose lock shows that the command lives.
const (
	holdRepository = "sheaf-in-use"
	holdKind       = "hold"
)

// hold is a tag of this command.
type hold struct {
	lock          *os.File
	stopKeepAlive func()
}

// Hold keeps an image until Release. If that fails, only a build during the command does harm.
func (e *Engine) Hold(ctx context.Context, img *Image) {
	e.mu.Lock()
	defer e.mu.Unlock()
	dir := e.options.CacheDir
	// Removing its only tag would delete an image, also if that is the hold of a killed command.
	hasOwnTag := slices.ContainsFunc(img.RepoTags, func(tag string) bool { return !strings.HasPrefix(tag, holdRepository+":") })
	if !e.deletesUntagged || !hasOwnTag || e.holds[img.ID] != nil || dir == "" || os.MkdirAll(dir, 0o700) != nil {
		return
	}
	e.releaseAbandoned(ctx)
	path, err := filelock.MkdirTemp(dir, holdKind)
	if err != nil {
		return
	}
	lock, ok := lockHold(path)
	if !ok {
		return
	}
	e.holds[img.ID] = &hold{lock, filelock.KeepAlive(path)}
	_ = e.runQuietly(ctx, "tag", img.ID, holdTag(path))
}

// Release removes the tags of Hold. e may be nil.
func (e *Engine) Release(ctx context.Context) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, h := range e.holds {
		h.stopKeepAlive()
		e.removeHold(ctx, h.lock)
		delete(e.holds, id)
	}
}

// releaseAbandoned removes the tags of commands that were killed.
func (e *Engine) releaseAbandoned(ctx context.Context) {
	paths, _ := filepath.Glob(filepath.Join(e.options.CacheDir, holdKind+"*")) // the pattern is valid
	for _, path := range paths {
		if !filelock.MaySweep(path, holdKind) {
			continue
		}
		if lock, ok := lockHold(path); ok {
			e.removeHold(ctx, lock)
		}
	}
}

func lockHold(path string) (lock *os.File, ok bool) {
	lock, err := os.OpenFile(filepath.Join(path, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, false
	}
	if !filelock.Try(lock, filelock.Exclusive) || !filelock.IsLinked(lock) {
		lock.Close()
		return nil, false
	}
	return lock, true
}

// removeHold removes a tag and its directory. If the tag may still exist, the directory stays for a later command.
func (e *Engine) removeHold(ctx context.Context, lock *os.File) {
	defer lock.Close()
	path := filepath.Dir(lock.Name())
	if e.runQuietly(ctx, "image", "rm", holdTag(path)) != nil {
		_, err := inspect(ctx, e.Program, holdTag(path))
		if err == nil || e.runQuietly(ctx, "info") != nil {
			return
		}
	}
	_ = os.RemoveAll(path) // otherwise a later command does
}

func holdTag(path string) string { return holdRepository + ":" + filepath.Base(path) }

func (e *Engine) runQuietly(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return run(ctx, io.Discard, io.Discard, e.Program, args...)
}

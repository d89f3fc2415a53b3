// Package merged provides the merged result of a run as a source: the files of one output, as listed in the merged
// manifest. The manifest stays on disk; every 64th path is indexed in memory. The caller provides the parts of each
// file, which are verified by their digests. A result never changes.
//
// In the manifest of an upload, a path that ends with a slash is a directory, which may be empty.
package merged

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"math"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// blockLines is the maximum number of manifest lines read to find one path.
	blockLines = 64
	// maxLine is the longest line of a manifest, in bytes: a file joined from a million parts.
	maxLine = 256 << 20
)

// OpenFunc reads a part of a file from an offset on. Length 0 reads to its end.
type OpenFunc func(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error)

// FetchSharedFunc writes a whole file with the help of its other readers, and passes its content to verify.
type FetchSharedFunc func(ctx context.Context, f *sheaf.File, to *os.File, verify func(io.Reader) error) error

// Config gives access to a result.
type Config struct {
	Output string // name of the output

	// Manifest returns the local path of the verified merged manifest, which stays there until release is called.
	// After an error it is called again.
	Manifest func(ctx context.Context) (path string, release func(), err error)

	// Lines, if set, replaces Manifest for one that fits in memory.
	Lines func(ctx context.Context) ([]byte, error)

	Open        OpenFunc
	FetchShared FetchSharedFunc // may be nil

	// OpenStored, if set, opens a part that is a whole file of this node's store, and otherwise returns nil.
	OpenStored func(ctx context.Context, f *sheaf.File, p sheaf.Part) *intact.File

	// Locate, if set, returns the node that stores a part. Otherwise the manifest names it.
	Locate func(ctx context.Context, p sheaf.Part) (sheaf.NodeID, error)

	// LinkTargets gives links to files a Link, like those to directories.
	LinkTargets bool

	// Corrupt, if set, returns the error for a part that differs from its digest.
	Corrupt func(ctx context.Context, f *sheaf.File, p sheaf.Part) error
}

// Source is one output of a result.
type Source struct {
	source.NotLocal
	cfg Config

	mu      sync.Mutex
	file    io.ReaderAt // the manifest; nil until first used
	release func() error
	index   index
}

var _ source.Source = (*Source)(nil)

// index is the immutable in-memory index of a manifest.
type index struct {
	blocks []block
	end    int64 // of the output's lines
	// lateDirs lists, in order, directories whose content comes after files that sort after the directory itself: a.txt
	// comes between a and a/b.
	lateDirs    []string
	linkTargets bool
}

// block is a range of lines and the path of the first.
type block struct {
	path   string
	offset int64
}

// New returns a source of an output. It reads nothing yet.
func New(cfg Config) *Source { return &Source{cfg: cfg} }

// open opens and indexes the manifest on the first call.
func (s *Source) open(ctx context.Context) (io.ReaderAt, *index, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		return s.file, &s.index, nil
	}
	f, release, err := s.openManifest(ctx)
	if err != nil {
		return nil, nil, err
	}
	if s.index, err = buildIndex(ctx, f, s.cfg.Output); err != nil {
		_ = release() // only read
		return nil, nil, fmt.Errorf("read the merged manifest: %w", err)
	}
	s.file, s.release, s.index.linkTargets = f, release, s.cfg.LinkTargets
	return s.file, &s.index, nil
}

func (s *Source) openManifest(ctx context.Context) (f io.ReaderAt, release func() error, err error) {
	if s.cfg.Lines != nil {
		lines, err := s.cfg.Lines(ctx)
		return bytes.NewReader(lines), func() error { return nil }, err
	}
	path, drop, err := s.cfg.Manifest(ctx)
	if err != nil {
		return nil, nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		drop()
		return nil, nil, fmt.Errorf("read the merged manifest: %w", err)
	}
	return file, func() error { defer drop(); return file.Close() }, nil
}

// pathFields has the fields of a line that the index needs.
type pathFields struct {
	Path    string `json:"path"`
	PathB64 []byte `json:"path_b64"`
}

// buildIndex indexes a manifest, which is sorted by output, then path.
func buildIndex(ctx context.Context, f io.ReaderAt, output string) (index, error) {
	var idx index
	head, err := json.Marshal(output)
	if err != nil {
		return idx, err
	}
	head = append(append([]byte(`{"output":`), head...), ',')
	buffer := lineBuffers.Get().(*lineBuffer)
	defer lineBuffers.Put(buffer)
	lines := newLineScanner(io.NewSectionReader(f, 0, math.MaxInt64), buffer)
	last, n, offset := "", 0, int64(0)
	for lines.Scan() {
		line := lines.Bytes()
		start := offset
		offset += int64(len(line)) + 1
		if !bytes.HasPrefix(line, head) {
			if n > 0 {
				break // the remaining lines are of other outputs
			}
			continue
		}
		var meta pathFields
		if err := json.Unmarshal(line, &meta); err != nil {
			return idx, fmt.Errorf("the line at byte %d: %w", start, err)
		}
		path := meta.Path
		if meta.PathB64 != nil {
			path = string(meta.PathB64)
		}
		if err := source.CheckPath(strings.TrimSuffix(path, "/")); err != nil {
			return idx, err
		}
		if n > 0 && path <= last {
			return idx, fmt.Errorf("%q is out of order", path)
		}
		if n%blockLines == 0 {
			idx.blocks = append(idx.blocks, block{path, start})
			if err := ctx.Err(); err != nil {
				return idx, err
			}
		}
		for i := range len(path) {
			if path[i] == '/' && len(last) > i && last[i] < '/' && last[:i] == path[:i] {
				idx.lateDirs = append(idx.lateDirs, path[:i])
			}
		}
		last, n, idx.end = path, n+1, offset
	}
	slices.Sort(idx.lateDirs)
	return idx, lines.Err()
}

func newLineScanner(r io.Reader, buffer *lineBuffer) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(buffer[:0], maxLine)
	return lines
}

// lineBuffer holds a block of usual lines.
type lineBuffer = [16 << 10]byte

var lineBuffers = sync.Pool{New: func() any { return new(lineBuffer) }}

// scanFrom passes files to next, starting at path or the first file after it, until next returns false.
func (idx *index) scanFrom(f io.ReaderAt, path string, next func(*sheaf.File) (more bool, err error)) error {
	i, found := slices.BinarySearchFunc(idx.blocks, path, func(b block, p string) int { return strings.Compare(b.path, p) })
	if !found && i > 0 {
		i--
	}
	if i >= len(idx.blocks) {
		return nil
	}
	offset := idx.blocks[i].offset
	buffer := lineBuffers.Get().(*lineBuffer)
	defer lineBuffers.Put(buffer)
	lines := newLineScanner(io.NewSectionReader(f, offset, idx.end-offset), buffer)
	for lines.Scan() {
		if p, ok := plainPath(lines.Bytes()); ok && string(p) < path {
			continue
		}
		var meta sheaf.File
		if err := meta.UnmarshalJSON(lines.Bytes()); err != nil {
			return fmt.Errorf("read the merged manifest: %w", err)
		}
		if meta.Path < path {
			continue
		}
		if more, err := next(&meta); err != nil || !more {
			return err
		}
	}
	return lines.Err()
}

// plainPath returns the path in a line without decoding it, unless the line may have it escaped or in Base64.
func plainPath(line []byte) (path []byte, ok bool) {
	_, rest, _ := bytes.Cut(line, []byte(",")) // the name of an output has none
	rest, ok = bytes.CutPrefix(rest, []byte(`"path":"`))
	path, _, _ = bytes.Cut(rest, []byte(`"`))
	return path, ok && bytes.IndexByte(path, '\\') < 0
}

// find returns the file at a path, or nil.
func (idx *index) find(f io.ReaderAt, path string) (found *sheaf.File, err error) {
	err = idx.scanFrom(f, path, func(meta *sheaf.File) (bool, error) {
		if meta.Path == path {
			found = meta
		}
		return false, nil
	})
	return found, err
}

// isDir reports whether files are under a path.
func (idx *index) isDir(f io.ReaderAt, path string) (found bool, err error) {
	err = idx.scanFrom(f, path+"/", func(meta *sheaf.File) (bool, error) {
		found = strings.HasPrefix(meta.Path, path+"/")
		return false, nil
	})
	return found, err
}

// Close releases the manifest.
func (s *Source) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		return nil
	}
	s.file = nil
	return s.release()
}

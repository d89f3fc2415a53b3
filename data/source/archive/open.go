package archive

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Files is a [source.Source] of the members of an archive, read from its pack.
type Files struct {
	source.NotLocal
	*source.Index
	pack    *pack
	extents map[string]extent
}

// pack is an open pack, shared by Files and its open members.
type pack struct {
	*os.File
	refs    atomic.Int32
	release func()
}

// unref releases one reference; the last one closes the pack.
func (p *pack) unref() error {
	if p.refs.Add(-1) > 0 {
		return nil
	}
	err := p.File.Close()
	if p.release != nil {
		p.release()
	}
	return err
}

var _ source.Source = (*Files)(nil)

type extent struct{ offset, size int64 }

// Open opens the pack at path. It calls release, if not nil, after Files and all files opened from it are closed.
func Open(path string, release func()) (*Files, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the pack: %w", err)
	}
	files := &Files{pack: &pack{File: f, release: release}, extents: map[string]extent{}}
	files.pack.refs.Store(1)
	entries, err := files.readIndex()
	if err == nil {
		files.Index, err = source.NewIndex(entries)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the pack: %w", err), f.Close())
	}
	return files, nil
}

var errCorrupt = errors.New("it is corrupt")

// readIndex reads the index at the end of the pack.
func (files *Files) readIndex() ([]sheaf.Entry, error) {
	info, err := files.pack.Stat()
	if err != nil {
		return nil, err
	}
	footer := make([]byte, footerSize)
	if info.Size() < int64(footerSize) {
		return nil, errCorrupt
	}
	if _, err := files.pack.ReadAt(footer, info.Size()-int64(footerSize)); err != nil {
		return nil, err
	}
	indexOffset := int64(binary.BigEndian.Uint64(footer))
	if string(footer[8+sha256.Size:]) != magic || indexOffset < 0 || indexOffset > info.Size()-int64(footerSize) {
		return nil, errCorrupt
	}
	index := make([]byte, info.Size()-int64(footerSize)-indexOffset)
	if _, err := files.pack.ReadAt(index, indexOffset); err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(index); string(sum[:]) != string(footer[8:8+sha256.Size]) {
		return nil, errCorrupt
	}
	var entries []sheaf.Entry
	for len(index) > 0 {
		e := sheaf.Entry{Kind: sheaf.EntryKind(index[0] &^ execFlag), Exec: index[0]&execFlag != 0}
		n, k := binary.Uvarint(index[1:])
		index = index[1+k:]
		e.Path, index = string(index[:n]), index[n:]
		if e.Kind == sheaf.EntryFile {
			offset, k := binary.Uvarint(index)
			size, l := binary.Uvarint(index[k:])
			index = index[k+l:]
			e.Size, e.Tag = int64(size), digestIdentity(index[:sha256.Size])
			index = index[sha256.Size:]
			files.extents[e.Path] = extent{int64(offset), int64(size)}
		}
		if e.Kind == sheaf.EntryDirLink {
			n, k := binary.Uvarint(index)
			index = index[k:]
			e.Link, index = string(index[:n]), index[n:]
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// Stat returns the entry of a member.
func (files *Files) Stat(_ context.Context, path string) (sheaf.Entry, error) {
	return files.Index.Stat(path)
}

// Open opens a member that is a file.
func (files *Files) Open(_ context.Context, path, identity string) (source.File, error) {
	e, err := files.Index.Stat(path)
	if err == nil {
		err = source.CheckFile(e, identity, "run the job again on an archive that does not change")
	}
	if err != nil {
		return nil, err
	}
	ext := files.extents[path]
	files.pack.refs.Add(1)
	return &file{SectionReader: io.NewSectionReader(files.pack, ext.offset, ext.size), entry: e, hash: sha256.New(),
		close: sync.OnceValue(files.pack.unref)}, nil
}

// Close releases the pack.
func (files *Files) Close() error { return files.pack.unref() }

// file is an open member.
type file struct {
	*io.SectionReader
	entry sheaf.Entry
	hash  hash.Hash
	close func() error
}

// Entry returns the member's entry.
func (f *file) Entry() sheaf.Entry { return f.entry }

// Host returns nil: members are not local files.
func (*file) Host() *os.File { return nil }

// Close releases the pack.
func (f *file) Close() error { return f.close() }

// Check always succeeds: packs do not change.
func (*file) Check() error { return nil }

// Read reads the member's content. At its end the digest is verified.
func (f *file) Read(b []byte) (int, error) {
	n, err := f.SectionReader.Read(b)
	f.hash.Write(b[:n])
	if errors.Is(err, io.EOF) && "sha256:"+hex.EncodeToString(f.hash.Sum(nil)) != f.entry.Tag {
		return n, sheaf.Unavailable.Errorf("%q was corrupted on this machine's disk", f.entry.Path).
			WithHint("empty the cache in the client's data directory")
	}
	return n, err
}

package car

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-unixfsnode/data/builder"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/ipld/go-car/v2/storage"
	dagpb "github.com/ipld/go-codec-dagpb"
	"github.com/ipld/go-ipld-prime"
	"github.com/ipld/go-ipld-prime/linking"
	cidlink "github.com/ipld/go-ipld-prime/linking/cid"
	"github.com/multiformats/go-multihash"

	"github.com/sheaf-run/agent/sheaf"
)

// writeBufferSize is the size of the CAR file's write buffer in bytes: one chunk of a file.
const writeBufferSize = 1 << 20

// Writer writes a CAR file, version 1, from files that arrive one by one. Files may come in any order that keeps each
// directory's content together, such as the order of their paths. The writer reads everything once, and its memory
// does not grow with the number or size of the files. The same files give the same root in any order, and the same
// root as [Write]. Repeated blocks are written each time. A Writer is not safe for concurrent use.
type Writer struct {
	ctx       context.Context // of all writes, since the link system passes none
	file      *os.File
	buf       *bufio.Writer
	offset    int64 // offset of the next block
	links     linking.LinkSystem
	headerLen int64      // length of the header, which is written last
	openDirs  []dirFrame // directories that can still grow, from the root to the deepest
	names     *stack     // the content of the open directories
}

// dirFrame is an open directory.
type dirFrame struct {
	name  string
	start int64 // of its names in the stack
	size  int   // of its names and CIDs; decides whether it needs shards
}

// NewWriter starts a CAR file in an empty file. The caller syncs and closes the file. Data that exceeds the memory
// limit goes to an unlinked file in dir.
func NewWriter(ctx context.Context, file *os.File, dir string) (*Writer, error) {
	// The root is a directory, and the CIDs of directories all have the same length.
	root, err := cid.Prefix{Version: 1, Codec: cid.DagProtobuf, MhType: multihash.SHA2_256, MhLength: -1}.Sum(nil)
	if err != nil {
		return nil, err
	}
	head, err := header(root)
	if err != nil {
		return nil, err
	}
	w := &Writer{ctx: ctx, file: file, buf: bufio.NewWriterSize(file, writeBufferSize), headerLen: int64(len(head)),
		links: cidlink.DefaultLinkSystem(), openDirs: []dirFrame{{}}}
	w.links.StorageWriteOpener = func(linking.LinkContext) (io.Writer, linking.BlockWriteCommitter, error) {
		var b bytes.Buffer
		return &b, func(l ipld.Link) error { return w.writeBlock(l.(cidlink.Link).Cid, b.Bytes()) }, nil
	}
	if err := w.truncate(w.headerLen); err != nil {
		return nil, err
	}
	w.names, err = newStack(dir)
	return w, err
}

// header returns the header of a CAR file, version 1.
func header(root cid.Cid) ([]byte, error) {
	var b bytes.Buffer
	if _, err := storage.NewWritable(&b, []cid.Cid{root}, carv2.WriteAsCarV1(true)); err != nil {
		return nil, fmt.Errorf("write a CAR's header: %w", err)
	}
	return b.Bytes(), nil
}

// writeBlock appends a block.
func (w *Writer) writeBlock(c cid.Cid, block []byte) error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	length := binary.AppendUvarint(nil, uint64(c.ByteLen()+len(block)))
	for _, b := range [][]byte{length, c.Bytes(), block} {
		n, err := w.buf.Write(b)
		w.offset += int64(n)
		if err != nil {
			return fmt.Errorf("write a CAR: %w", err)
		}
	}
	return nil
}

// truncate removes everything written after an offset.
func (w *Writer) truncate(to int64) error {
	err := w.buf.Flush()
	if err == nil {
		err = w.file.Truncate(to)
	}
	if err == nil {
		_, err = w.file.Seek(to, io.SeekStart)
	}
	if err != nil {
		return fmt.Errorf("write a CAR: %w", err)
	}
	w.offset = to
	return nil
}

// Add adds a file and returns its CID. If r fails, Add wraps its error and restores the previous state, so the file
// can be added again.
func (w *Writer) Add(name string, r io.Reader) (cid.Cid, error) {
	return w.add(name, func() (ipld.Link, uint64, error) { return builder.BuildUnixFSFile(r, chunker, &w.links) })
}

// AddLink adds a symbolic link.
func (w *Writer) AddLink(name, to string) (cid.Cid, error) {
	return w.add(name, func() (ipld.Link, uint64, error) { return builder.BuildUnixFSSymlink(to, &w.links) })
}

func (w *Writer) add(name string, build func() (ipld.Link, uint64, error)) (cid.Cid, error) {
	if err := w.openDir(parentDir(name)); err != nil {
		return cid.Undef, err
	}
	before := w.offset
	link, size, err := build()
	if err != nil {
		return cid.Undef, errors.Join(fmt.Errorf("add %q to a CAR: %w", name, err), w.truncate(before))
	}
	return w.addEntry(path.Base(name), link, size)
}

// addEntry adds an entry to the deepest open directory.
func (w *Writer) addEntry(name string, link ipld.Link, size uint64) (cid.Cid, error) {
	e := entry{name: name, cid: link.(cidlink.Link).Cid, size: size}
	dir := &w.openDirs[len(w.openDirs)-1]
	dir.size += len(e.name) + e.cid.ByteLen()
	return e.cid, w.names.push(e)
}

// openDir opens a directory. First it closes the open directories that do not contain it.
func (w *Writer) openDir(dir string) error {
	var parts []string
	if dir != "" {
		parts = strings.Split(dir, "/")
	}
	common := 0
	for common < len(parts) && common+1 < len(w.openDirs) && w.openDirs[common+1].name == parts[common] {
		common++
	}
	for len(w.openDirs) > common+1 {
		if err := w.closeDir(); err != nil {
			return err
		}
	}
	for _, name := range parts[common:] {
		w.openDirs = append(w.openDirs, dirFrame{name: name, start: w.names.end()})
	}
	return nil
}

// closeDir closes the deepest open directory and adds it to its parent.
func (w *Writer) closeDir() error {
	dir := w.openDirs[len(w.openDirs)-1]
	link, size, err := w.writeDir(dir)
	if err != nil {
		return fmt.Errorf("directory %q of a CAR: %w", dir.name, err)
	}
	w.openDirs = w.openDirs[:len(w.openDirs)-1]
	if err := w.names.pop(dir.start); err != nil {
		return err
	}
	_, err = w.addEntry(dir.name, link, size)
	return err
}

// writeDir writes a directory.
func (w *Writer) writeDir(dir dirFrame) (ipld.Link, uint64, error) {
	if dir.size > shardThreshold {
		return w.writeSharded(dir)
	}
	all, err := w.names.entriesSince(dir.start)
	if err != nil {
		return nil, 0, err
	}
	slices.SortFunc(all, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	names := make([]dagpb.PBLink, len(all))
	for i, e := range all {
		if i > 0 && all[i-1].name == e.name {
			return nil, 0, duplicateError(e.name)
		}
		if names[i], err = builder.BuildUnixFSDirectoryEntry(e.name, int64(e.size), cidlink.Link{Cid: e.cid}); err != nil {
			return nil, 0, err
		}
	}
	return builder.BuildUnixFSDirectory(names, &w.links)
}

func duplicateError(name string) error {
	return sheaf.Invalid.Errorf("the name %q is repeated", name)
}

// Finish writes the remaining directories and the header, and returns the root. The file is not a valid CAR file
// before.
func (w *Writer) Finish() (cid.Cid, error) {
	for len(w.openDirs) > 1 {
		if err := w.closeDir(); err != nil {
			return cid.Undef, err
		}
	}
	link, _, err := w.writeDir(w.openDirs[0])
	if err != nil {
		return cid.Undef, fmt.Errorf("the root of a CAR: %w", err)
	}
	root := link.(cidlink.Link).Cid
	head, err := header(root)
	if err == nil && int64(len(head)) != w.headerLen {
		panic(fmt.Sprintf("car: the header has %d bytes, but %d were reserved", len(head), w.headerLen))
	}
	if err == nil {
		err = w.buf.Flush()
	}
	if err == nil {
		_, err = w.file.WriteAt(head, 0)
	}
	if err != nil {
		return cid.Undef, fmt.Errorf("write a CAR: %w", err)
	}
	return root, nil
}

// Close releases the writer's own resources; the CAR file stays open.
func (w *Writer) Close() error { return w.names.close() }

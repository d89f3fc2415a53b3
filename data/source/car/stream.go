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

// writeBuffer is the size of the CAR file's write buffer in bytes: one chunk of a file.
const writeBuffer = 1 << 20

// Writer writes a CAR file, version 1, from files that arrive one by one. Files may come in any order that keeps each
// directory's content together, such as the order of their paths. The writer reads everything once, and its memory
// does not grow with the number or size of the files. The same files give the same root in any order, and the same
// root as [Write]. Repeated blocks are written each time. A Writer is not safe for concurrent use.
type Writer struct {
	ctx   context.Context // of all writes, since the link system passes none
	file  *os.File
	buf   *bufio.Writer
	at    int64 // offset of the next block
	links linking.LinkSystem
	head  int64   // length of the header, which is written last
	open  []frame // directories that can still grow, from the root to the deepest
	names *stack  // the content of the open directories
}

// frame is an open directory.
type frame struct {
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
	w := &Writer{ctx: ctx, file: file, buf: bufio.NewWriterSize(file, writeBuffer), head: int64(len(head)),
		links: cidlink.DefaultLinkSystem(), open: []frame{{}}}
	w.links.StorageWriteOpener = func(linking.LinkContext) (io.Writer, linking.BlockWriteCommitter, error) {
		var b bytes.Buffer
		return &b, func(l ipld.Link) error { return w.put(l.(cidlink.Link).Cid, b.Bytes()) }, nil
	}
	if err := w.back(w.head); err != nil {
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

// put appends a block.
func (w *Writer) put(c cid.Cid, block []byte) error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	length := binary.AppendUvarint(nil, uint64(c.ByteLen()+len(block)))
	for _, b := range [][]byte{length, c.Bytes(), block} {
		n, err := w.buf.Write(b)
		w.at += int64(n)
		if err != nil {
			return fmt.Errorf("write a CAR: %w", err)
		}
	}
	return nil
}

// back removes everything written after an offset.
func (w *Writer) back(to int64) error {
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
	w.at = to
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
	if err := w.enter(above(name)); err != nil {
		return cid.Undef, err
	}
	before := w.at
	link, size, err := build()
	if err != nil {
		return cid.Undef, errors.Join(fmt.Errorf("add %q to a CAR: %w", name, err), w.back(before))
	}
	return w.note(path.Base(name), link, size)
}

// note adds an entry to the deepest open directory.
func (w *Writer) note(name string, link ipld.Link, size uint64) (cid.Cid, error) {
	e := entry{name: name, cid: link.(cidlink.Link).Cid, size: size}
	dir := &w.open[len(w.open)-1]
	dir.size += len(e.name) + e.cid.ByteLen()
	return e.cid, w.names.push(e)
}

// enter opens a directory. First it closes the open directories that do not contain it.
func (w *Writer) enter(dir string) error {
	var parts []string
	if dir != "" {
		parts = strings.Split(dir, "/")
	}
	same := 0
	for same < len(parts) && same+1 < len(w.open) && w.open[same+1].name == parts[same] {
		same++
	}
	for len(w.open) > same+1 {
		if err := w.leave(); err != nil {
			return err
		}
	}
	for _, name := range parts[same:] {
		w.open = append(w.open, frame{name: name, start: w.names.end()})
	}
	return nil
}

// leave closes the deepest open directory and adds it to its parent.
func (w *Writer) leave() error {
	dir := w.open[len(w.open)-1]
	link, size, err := w.directory(dir)
	if err != nil {
		return fmt.Errorf("directory %q of a CAR: %w", dir.name, err)
	}
	w.open = w.open[:len(w.open)-1]
	if err := w.names.pop(dir.start); err != nil {
		return err
	}
	_, err = w.note(dir.name, link, size)
	return err
}

// directory writes a directory.
func (w *Writer) directory(dir frame) (ipld.Link, uint64, error) {
	if dir.size > shardAbove {
		return w.sharded(dir)
	}
	all, err := w.names.from(dir.start)
	if err != nil {
		return nil, 0, err
	}
	slices.SortFunc(all, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	names := make([]dagpb.PBLink, len(all))
	for i, e := range all {
		if i > 0 && all[i-1].name == e.name {
			return nil, 0, twice(e.name)
		}
		if names[i], err = builder.BuildUnixFSDirectoryEntry(e.name, int64(e.size), cidlink.Link{Cid: e.cid}); err != nil {
			return nil, 0, err
		}
	}
	return builder.BuildUnixFSDirectory(names, &w.links)
}

func twice(name string) error {
	return sheaf.Invalid.Errorf("the name %q is repeated", name)
}

// Finish writes the remaining directories and the header, and returns the root. The file is not a valid CAR file
// before.
func (w *Writer) Finish() (cid.Cid, error) {
	for len(w.open) > 1 {
		if err := w.leave(); err != nil {
			return cid.Undef, err
		}
	}
	link, _, err := w.directory(w.open[0])
	if err != nil {
		return cid.Undef, fmt.Errorf("the root of a CAR: %w", err)
	}
	root := link.(cidlink.Link).Cid
	head, err := header(root)
	if err == nil && int64(len(head)) != w.head {
		panic(fmt.Sprintf("car: a header of %d bytes where room is for %d", len(head), w.head))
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

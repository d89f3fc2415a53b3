package shard

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"strconv"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/sheaf"
)

// MaxChunk is the largest chunk in bytes. A chunk is sent in one command of at most 64 KiB, with room for the
// command's other fields.
const MaxChunk = 63 << 10

// Chunk is a part of a shard manifest.
type Chunk struct {
	Seq   int
	First int // the first partition that begins in it
	Count int // number of partitions that begin in it; 0 if it only continues one
	Data  []byte
}

// Compression methods of a chunk: its first byte.
const (
	packedRaw  = 1
	packedZstd = 2
)

// encoder uses the fastest level. The next one takes twice as long over the ETags of objects, and saves 4 to 10 %.
var encoder = sync.OnceValue(func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(64<<10), zstd.WithLowerEncoderMem(true),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true))
	if err != nil {
		panic("shard: zstd options: " + err.Error())
	}
	return e
})

// Writer encodes shards in chunks. A chunk has whole shards, or a part of a shard that is larger than a chunk; such a
// shard begins a new chunk.
type Writer struct {
	// Prints, if not nil, adds a fingerprint and a stamp to each shard. It must be set before the first one.
	Prints *Fingerprinter

	emit func(Chunk) error
	root hash.Hash
	seq  int
	next int // index of the next partition

	col         [numColumns]column
	started     int // partitions that begin in this chunk; 0 if it continues one
	atoms       int // atoms of the current partition in this chunk
	priorAtoms  int // atoms of the current partition in earlier chunks
	inputs      inputNames
	path        []byte // of the last atom
	mtime       int64
	key         string
	name        string // the last key of a datum
	expanded    int    // total size of paths and keys
	checkpoint  checkpoint
	fingerprint Fingerprint // of the current shard
	stamp       uint64
	second      []byte // its second ID, or empty
	stamps      []byte // of the partitions that begin in this chunk
	versioned   []byte // their second IDs
}

// checkpoint is the end of the last whole shard in each column.
type checkpoint struct {
	ends   [numColumns]int
	inputs int
}

// NewWriter returns a writer that passes chunks to emit, in order. emit may keep Chunk.Data.
func NewWriter(emit func(Chunk) error) *Writer {
	return &Writer{emit: emit, root: sha256.New()}
}

// StartAt numbers the shards from n on. It must be called before the first one.
func (w *Writer) StartAt(n int) { w.next = n }

// Add writes the next shard, which must have atoms and the next index.
func (w *Writer) Add(v *View) error {
	if v.Index != w.next || len(v.Atoms) == 0 {
		panic(fmt.Sprintf("shard: partition %d with %d atoms written where %d was expected", v.Index, len(v.Atoms), w.next))
	}
	if w.Prints != nil {
		w.fingerprint, w.stamp = w.Prints.Fingerprint(v), w.Prints.Stamp(v)
		w.second = w.Prints.appendVersioned(w.second[:0], v)
	}
	if err := w.beginShard(v); err != nil {
		return err
	}
	end := 0
	for i := 0; i < len(v.Atoms); i++ {
		a := &v.Atoms[i]
		if err := checkLength("path", a.Path, maxPath); err != nil {
			return err
		}
		if err := checkLength("identity", a.Tag, maxTag); err != nil {
			return err
		}
		ends := v.Ends == nil || end < len(v.Ends) && int(v.Ends[end]) == i+1
		name := ""
		if ends && len(v.Keys) > 0 {
			name = v.Keys[end]
			if len(name) > maxPath {
				return checkLength("key", name, maxPath)
			}
		}
		if !w.fits(len(a.Path) + len(a.Tag) + len(name)) {
			whole := w.started > 1
			if whole { // move this shard to the next chunk
				w.rewind()
			} else {
				w.col[colShards].uint(uint64(w.atoms))
			}
			if err := w.flush(!whole); err != nil {
				return err
			}
			if whole {
				if err := w.beginShard(v); err != nil {
					return err
				}
				i, end = -1, 0
				continue
			}
		}
		w.writeAtom(a, ends)
		if ends {
			w.writeDatumKey(name)
			end++
		}
	}
	w.col[colShards].uint(uint64(w.atoms))
	w.next++
	if w.started == 0 {
		return w.flush(false)
	}
	for c := range w.col {
		w.checkpoint.ends[c] = len(w.col[c])
	}
	w.checkpoint.inputs = len(w.inputs.names)
	return nil
}

func checkLength(label, s string, limit int) error {
	if len(s) <= limit {
		return nil
	}
	return sheaf.Invalid.Errorf("the %s that begins with %q is %d bytes long", label, s[:64], len(s)).WithField("split").
		WithLimit(strconv.Itoa(limit) + " bytes").WithHint("rename it, or exclude it with the glob")
}

// beginShard writes the fields that a shard has once.
func (w *Writer) beginShard(v *View) error {
	if err := checkLength("group key", v.Key, maxPath); err != nil {
		return err
	}
	if !w.fits(len(v.Key)) {
		if err := w.flush(false); err != nil {
			return err
		}
	}
	w.started++
	w.atoms, w.priorAtoms = 0, 0
	shared := commonPrefix(w.key, v.Key)
	w.col[colKeys].uint(uint64(shared))
	w.col[colKeys] = appendBytes(w.col[colKeys], v.Key[shared:])
	w.key = v.Key
	w.expanded += len(v.Key)
	if w.Prints != nil {
		w.col[colPrints] = append(w.col[colPrints], w.fingerprint[:]...)
		w.stamps, w.versioned = binary.BigEndian.AppendUint64(w.stamps, w.stamp), append(w.versioned, w.second...)
	}
	return nil
}

// fits reports whether n more bytes of names fit into the chunk.
func (w *Writer) fits(n int) bool {
	size := n + atomSlack + stampHeaderSize + len(w.stamps) + stampBytes
	if w.Prints != nil && w.Prints.hasFrame {
		size += frameHeaderBytes + len(w.versioned) + len(w.second)
	}
	for c := range w.col {
		size += len(w.col[c])
	}
	for _, name := range w.inputs.names {
		size += len(name) + binary.MaxVarintLen16
	}
	return size+numColumns*binary.MaxVarintLen32 <= maxRaw && w.expanded+n <= maxExpanded
}

// writeDatumKey writes the key of the datum that just ended, if it has its own.
func (w *Writer) writeDatumKey(key string) {
	if key == "" {
		return
	}
	kinds := w.col[colKinds]
	kinds[len(kinds)-1] |= kindName
	shared := commonPrefix(w.name, key)
	w.col[colNames].uint(uint64(shared))
	w.col[colNames] = appendBytes(w.col[colNames], key[shared:])
	w.name = key
	w.expanded += len(key)
}

func (w *Writer) writeAtom(a *Atom, ends bool) {
	w.atoms++
	kind := byte(0)
	if a.Dir {
		kind |= kindDir
	}
	if ends {
		kind |= kindEnds
	}
	if sum, ok := packTree(a.Tag); ok {
		kind |= kindTree
		w.col[colTags] = append(w.col[colTags], sum...)
	} else if a.Tag != "" {
		kind |= kindTag
		w.col[colTags] = appendBytes(w.col[colTags], a.Tag)
	} else {
		w.col[colTimes].int(a.MTime - w.mtime)
		w.mtime = a.MTime
	}
	w.col[colKinds] = append(w.col[colKinds], kind)
	w.col[colInputs].uint(w.inputs.id(a.Input))
	w.col[colSizes].uint(uint64(a.Size))

	prefix := commonPrefix(w.path, a.Path)
	suffix, limit := 0, min(len(w.path), len(a.Path))-prefix
	for suffix < limit && w.path[len(w.path)-1-suffix] == a.Path[len(a.Path)-1-suffix] {
		suffix++
	}
	w.col[colPrefix].uint(uint64(prefix))
	w.col[colSuffix].uint(uint64(suffix))
	w.col[colMiddleLen].uint(uint64(len(a.Path) - prefix - suffix))
	w.col[colMiddle] = append(w.col[colMiddle], a.Path[prefix:len(a.Path)-suffix]...)
	w.path = append(w.path[:prefix], a.Path[prefix:]...)
	w.expanded += len(a.Path)
}

// rewind removes the current shard from the chunk.
func (w *Writer) rewind() {
	w.started--
	w.stamps = w.stamps[:min(len(w.stamps), w.started*stampBytes)]
	w.versioned = w.versioned[:w.started*len(w.second)]
	for c := range w.col {
		w.col[c] = w.col[c][:w.checkpoint.ends[c]]
	}
	w.inputs.names, w.inputs.last = w.inputs.names[:w.checkpoint.inputs], 0
}

// flush emits the chunk and begins the next. With open, the current shard continues there.
func (w *Writer) flush(open bool) error {
	if w.started == 0 && w.atoms == 0 {
		return nil
	}
	first := w.next
	if open {
		first++ // the partition after the current one
	}
	first -= w.started
	head := column(nil)
	head.uint(uint64(first))
	head.uint(uint64(w.started))
	continues := uint64(0)
	if open {
		continues = 1
	}
	head.uint(continues)
	head.uint(uint64(w.priorAtoms))
	head.uint(uint64(len(w.inputs.names)))
	for _, n := range w.inputs.names {
		head = appendBytes(head, n)
	}
	for c := range w.col {
		if c != colPrints || len(w.col[c]) > 0 {
			head = appendBytes(head, w.col[c])
		}
		w.col[c] = w.col[c][:0]
	}
	c := Chunk{Seq: w.seq, First: first, Count: w.started}
	if len(w.stamps) > 0 {
		c.Data = w.Prints.packStamped(head, w.stamps, w.versioned)
		w.stamps, w.versioned = w.stamps[:0], w.versioned[:0]
	} else {
		c.Data = pack(head)
	}
	w.seq++
	w.priorAtoms += w.atoms
	if !open {
		w.priorAtoms = 0
	}
	w.started, w.atoms, w.expanded = 0, 0, 0
	w.path, w.mtime, w.key, w.name = w.path[:0], 0, "", ""
	w.inputs, w.checkpoint = inputNames{}, checkpoint{}
	sum := sha256.Sum256(c.Data)
	w.root.Write(sum[:])
	return w.emit(c)
}

// pack compresses a chunk if that makes it smaller.
func pack(raw []byte) []byte {
	packed := encoder().EncodeAll(raw, append(make([]byte, 0, len(raw)/2), packedZstd))
	if len(packed) <= len(raw) {
		return bytes.Clone(packed) // it is kept, and often fills a small part of its buffer
	}
	return append([]byte{packedRaw}, raw...)
}

// Close writes the remaining chunks. It returns their number and the root digest: sha256 over the sha256 of each
// chunk's Data, in order.
func (w *Writer) Close() (chunks int, root [32]byte, err error) {
	if err := w.flush(false); err != nil {
		return 0, root, err
	}
	w.root.Sum(root[:0])
	return w.seq, root, nil
}

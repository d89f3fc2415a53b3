package car

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-unixfsnode/data"
	"github.com/ipfs/go-unixfsnode/data/builder"
	dagpb "github.com/ipld/go-codec-dagpb"
	"github.com/ipld/go-ipld-prime"
	"github.com/ipld/go-ipld-prime/fluent/qp"
	cidlink "github.com/ipld/go-ipld-prime/linking/cid"
	"github.com/multiformats/go-multihash"
	"github.com/spaolacci/murmur3"

	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

// A directory that is too large for one block is split into shards by the hash of each name. Each byte of the hash is
// the slot in the shard of one level; names that share a slot go to a shard of their own.

const (
	// shardThreshold is the largest size of a directory in one block: the bytes of its names and CIDs, as kubo counts
	// them.
	shardThreshold = 256 << 10
	// fanout is the number of slots in a shard: one for each value of a byte.
	fanout = 256
	// slotBufferSize is the buffer size in bytes for each slot of the root shard while names are sorted into the slots.
	slotBufferSize = 4 << 10
)

// hashedEntry is an entry with the hash of its name. Each byte of the hash is a slot.
type hashedEntry struct {
	hash uint64
	entry
}

func (p hashedEntry) slot(level int) int { return int(byte(p.hash >> (56 - 8*level))) }

// writeSharded writes a directory in shards. It holds the names of one slot of the root shard in memory at a time.
func (w *Writer) writeSharded(dir dirFrame) (ipld.Link, uint64, error) {
	f, err := tempfile.Create(w.names.dir)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = f.Close() }() // a temporary file
	ends, err := w.sortBySlot(dir, f)
	if err != nil {
		return nil, 0, err
	}
	var children []entry
	var start int64
	for slot, end := range ends {
		group, err := readSlot(io.NewSectionReader(f, start, end-start))
		if err != nil {
			return nil, 0, err
		}
		start = end
		if len(group) > 0 {
			child, err := w.slotEntry(slot, group, 0)
			if err != nil {
				return nil, 0, err
			}
			children = append(children, child)
		}
	}
	return w.writeShard(children)
}

// sortBySlot writes a directory's names to a file, ordered by their slots in the root shard, and returns where each slot
// ends.
func (w *Writer) sortBySlot(dir dirFrame, dst io.WriterAt) (ends [fanout]int64, err error) {
	var sizes [fanout]int64
	if err := w.names.each(dir.start, func(e entry) error {
		p := hashedEntry{murmur3.Sum64([]byte(e.name)), e}
		sizes[p.slot(0)] += int64(len(p.append(nil)))
		return nil
	}); err != nil {
		return ends, err
	}
	var next [fanout]int64
	for slot := range sizes {
		if slot > 0 {
			next[slot] = ends[slot-1]
		}
		ends[slot] = next[slot] + sizes[slot]
	}
	var buffers [fanout][]byte
	flush := func(slot int) error {
		n, err := dst.WriteAt(buffers[slot], next[slot])
		next[slot] += int64(n)
		buffers[slot] = buffers[slot][:0]
		if err != nil {
			return fmt.Errorf("sort names for a CAR: %w", err)
		}
		return nil
	}
	if err := w.names.each(dir.start, func(e entry) error {
		p := hashedEntry{murmur3.Sum64([]byte(e.name)), e}
		slot := p.slot(0)
		buffers[slot] = p.append(buffers[slot])
		if len(buffers[slot]) < slotBufferSize {
			return nil
		}
		return flush(slot)
	}); err != nil {
		return ends, err
	}
	for slot := range buffers {
		if err := flush(slot); err != nil {
			return ends, err
		}
	}
	return ends, nil
}

func (p hashedEntry) append(b []byte) []byte {
	return p.entry.append(binary.BigEndian.AppendUint64(b, p.hash))
}

// readSlot reads the names of a slot and sorts them.
func readSlot(r io.Reader) (all []hashedEntry, err error) {
	for b := bufio.NewReader(r); ; {
		var hash [8]byte
		if _, err := io.ReadFull(b, hash[:]); errors.Is(err, io.EOF) {
			slices.SortFunc(all, func(a, b hashedEntry) int { return cmp.Compare(a.hash, b.hash) })
			return all, nil
		} else if err != nil {
			return nil, fmt.Errorf("read the names for a CAR: %w", err)
		}
		e, err := readEntry(b)
		if err != nil {
			return nil, fmt.Errorf("read the names for a CAR: %w", err)
		}
		all = append(all, hashedEntry{binary.BigEndian.Uint64(hash[:]), e})
	}
}

// slotEntry returns the entry for a slot: its only name, or a further shard for several names.
func (w *Writer) slotEntry(slot int, group []hashedEntry, level int) (entry, error) {
	name := fmt.Sprintf("%02X", slot)
	if len(group) == 1 {
		e := group[0].entry
		e.name = name + e.name
		return e, nil
	}
	level++
	if level == 8 {
		if group[0].name == group[1].name {
			return entry{}, duplicateError(group[0].name)
		}
		return entry{}, sheaf.Invalid.Errorf("the names %q and %q have the same hash, and cannot be in one directory of a CAR",
			group[0].name, group[1].name).WithHint("give one of the files another name")
	}
	var children []entry
	for len(group) > 0 {
		slot := group[0].slot(level)
		n := slices.IndexFunc(group, func(p hashedEntry) bool { return p.slot(level) != slot })
		if n < 0 {
			n = len(group)
		}
		child, err := w.slotEntry(slot, group[:n], level)
		if err != nil {
			return entry{}, err
		}
		children = append(children, child)
		group = group[n:]
	}
	link, size, err := w.writeShard(children)
	if err != nil {
		return entry{}, err
	}
	return entry{name: name, cid: link.(cidlink.Link).Cid, size: size}, nil
}

// writeShard writes a shard with the given entries, in the order of their slots.
func (w *Writer) writeShard(children []entry) (ipld.Link, uint64, error) {
	var bitmap [fanout / 8]byte // a bit for each slot, the first slot last
	size := uint64(0)
	links := make([]dagpb.PBLink, len(children))
	for i, c := range children {
		var slot int
		if _, err := fmt.Sscanf(c.name[:2], "%02X", &slot); err != nil {
			return nil, 0, err
		}
		bitmap[len(bitmap)-1-slot/8] |= 1 << (slot % 8)
		size += c.size
		var err error
		if links[i], err = builder.BuildUnixFSDirectoryEntry(c.name, int64(c.size), cidlink.Link{Cid: c.cid}); err != nil {
			return nil, 0, err
		}
	}
	node, err := builder.BuildUnixFS(func(b *builder.Builder) {
		builder.DataType(b, data.Data_HAMTShard)
		builder.HashType(b, multihash.MURMUR3X64_64)
		builder.Data(b, bytes.TrimLeft(bitmap[:], "\x00"))
		builder.Fanout(b, fanout)
	})
	if err != nil {
		return nil, 0, err
	}
	block, err := encode(data.EncodeUnixFSData(node), links)
	if err != nil {
		return nil, 0, err
	}
	c, err := cid.Prefix{Version: 1, Codec: cid.DagProtobuf, MhType: multihash.SHA2_256, MhLength: -1}.Sum(block)
	if err != nil {
		return nil, 0, err
	}
	return cidlink.Link{Cid: c}, size + uint64(len(block)), w.writeBlock(c, block)
}

// encode encodes a block with data and links.
func encode(data []byte, links []dagpb.PBLink) ([]byte, error) {
	node, err := qp.BuildMap(dagpb.Type.PBNode, 2, func(m ipld.MapAssembler) {
		qp.MapEntry(m, "Data", qp.Bytes(data))
		qp.MapEntry(m, "Links", qp.List(int64(len(links)), func(list ipld.ListAssembler) {
			for _, l := range links {
				qp.ListEntry(list, qp.Node(l))
			}
		}))
	})
	if err != nil {
		return nil, err
	}
	return dagpb.AppendEncode(nil, node)
}

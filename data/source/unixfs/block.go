package unixfs

import (
	"bytes"
	"context"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-unixfsnode/data"
	dagpb "github.com/ipld/go-codec-dagpb"
	cidlink "github.com/ipld/go-ipld-prime/linking/cid"
	"github.com/multiformats/go-multihash"

	"github.com/sheaf-run/agent/sheaf"
)

// MaxBlock is the largest block in bytes: twice the network's limit.
const MaxBlock = 4 << 20

// Blocks gets blocks by CID from any origin: this package verifies each block. A missing block is an error of class
// NotFound. Get may be called concurrently.
type Blocks interface {
	Get(ctx context.Context, c cid.Cid) ([]byte, error)
}

// hashes are the hash functions accepted in CIDs.
var hashes = map[uint64]bool{
	multihash.SHA2_256: true, multihash.SHA2_512: true, multihash.SHA3_256: true, multihash.SHA3_384: true, multihash.SHA3_512: true,
	multihash.BLAKE3: true, multihash.BLAKE2B_MIN + 31: true, multihash.BLAKE2B_MAX: true,
}

// maxInline is the largest content embedded in a CID, in bytes.
const maxInline = 128

// Parse reads a CID. It fails with class Invalid for CIDs that cannot identify files, or not securely.
func Parse(s string) (cid.Cid, error) {
	c, err := cid.Decode(s)
	if err != nil {
		return cid.Undef, sheaf.Invalid.Errorf("%q is not a CID", s).WithCause(err).WithField("source").
			WithHint("write it as ipfs prints it, as in bafybei… or Qm…")
	}
	return c, checkCID(c)
}

// checkCID rejects CIDs that cannot identify files, or not securely.
func checkCID(c cid.Cid) error {
	p := c.Prefix()
	switch {
	case p.Codec != cid.DagProtobuf && p.Codec != cid.Raw:
		return sheaf.Invalid.Errorf("%s names no file or directory", c).WithField("source").
			WithHint("the CID of a file or directory is of the codec dag-pb or raw")
	case p.MhType == multihash.IDENTITY && p.MhLength <= maxInline:
		return nil
	case !hashes[p.MhType] || p.MhLength < 32:
		return sheaf.Invalid.Errorf("%s identifies its block by %s of %d bytes, which is not secure",
			c, multihash.Codes[p.MhType], p.MhLength).WithField("source").WithHint("add the files again with sha2-256")
	}
	return nil
}

// Verify checks that a block matches its CID. If not, the error has class Unavailable.
func Verify(c cid.Cid, block []byte) error {
	got, err := c.Prefix().Sum(block)
	if err != nil {
		return fmt.Errorf("verify block %s: %w", c, err)
	}
	if !got.Equals(c) {
		return sheaf.Unavailable.Errorf("block %s is corrupt: the received data has the CID %s", c, got).WithField("source").
			WithHint("get it from somewhere else")
	}
	return nil
}

// link is a link of a node.
type link struct {
	name string
	cid  cid.Cid
	size int64 // bytes below it, as claimed by the author of the node
}

// node is a decoded block.
type node struct {
	kind   int64 // one of the constants Data_… of go-unixfsnode
	data   []byte
	links  []link
	size   int64   // bytes, for a file
	sizes  []int64 // for a file, bytes below each link
	fanout int64   // for a directory in shards
}

func malformedError(c cid.Cid, format string, args ...any) error {
	return sheaf.Invalid.Errorf("block %s %s", c, fmt.Sprintf(format, args...)).WithField("source").
		WithHint("create it again, with another tool or version")
}

// decode decodes a verified block.
func decode(c cid.Cid, block []byte) (*node, error) {
	if c.Prefix().Codec == cid.Raw {
		return &node{kind: data.Data_Raw, data: block, size: int64(len(block))}, nil
	}
	b := dagpb.Type.PBNode.NewBuilder()
	if err := dagpb.DecodeBytes(b, block); err != nil {
		return nil, malformedError(c, "is no node: %v", err)
	}
	pb, ok := b.Build().(dagpb.PBNode)
	if !ok || !pb.Data.Exists() {
		return nil, malformedError(c, "is no file or directory")
	}
	fs, err := data.DecodeUnixFSData(pb.Data.Must().Bytes())
	if err != nil {
		return nil, malformedError(c, "is no file or directory: %v", err)
	}
	n := &node{kind: fs.DataType.Int()}
	if fs.Data.Exists() {
		n.data = bytes.Clone(fs.Data.Must().Bytes())
	}
	if fs.Fanout.Exists() {
		n.fanout = fs.Fanout.Must().Int()
	}
	for it := pb.Links.Iterator(); !it.Done(); {
		_, l := it.Next()
		target, ok := l.Hash.Link().(cidlink.Link)
		if !ok {
			return nil, malformedError(c, "has a link to nothing")
		}
		decoded := link{cid: target.Cid, size: -1}
		if l.Name.Exists() {
			decoded.name = l.Name.Must().String()
		}
		if l.Tsize.Exists() {
			decoded.size = l.Tsize.Must().Int()
		}
		n.links = append(n.links, decoded)
	}
	if n.kind == data.Data_File || n.kind == data.Data_Raw {
		return n, n.setSizes(c, fs)
	}
	return n, nil
}

// setSizes sets the sizes of a file's parts and checks that they add up to the file's size.
func (n *node) setSizes(c cid.Cid, fs data.UnixFSData) error {
	n.size = int64(len(n.data))
	for it := fs.BlockSizes.Iterator(); !it.Done(); {
		_, s := it.Next()
		size := s.Int()
		n.size += size
		if size < 0 || n.size < 0 {
			return malformedError(c, "has parts of no size")
		}
		n.sizes = append(n.sizes, size)
	}
	if len(n.sizes) != len(n.links) {
		return malformedError(c, "has %d parts and %d sizes of parts", len(n.links), len(n.sizes))
	}
	if fs.FileSize.Exists() && fs.FileSize.Must().Int() != n.size {
		return malformedError(c, "declares %d bytes, but its parts have %d", fs.FileSize.Must().Int(), n.size)
	}
	return nil
}

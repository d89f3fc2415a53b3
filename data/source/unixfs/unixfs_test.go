package unixfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-unixfsnode/data"
	"github.com/ipfs/go-unixfsnode/data/builder"
	dagpb "github.com/ipld/go-codec-dagpb"
	"github.com/ipld/go-ipld-prime"
	"github.com/ipld/go-ipld-prime/linking"
	cidlink "github.com/ipld/go-ipld-prime/linking/cid"
	"github.com/multiformats/go-multihash"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// blockStore holds blocks in memory.
type blockStore map[cid.Cid][]byte

func (s blockStore) Get(_ context.Context, c cid.Cid) ([]byte, error) {
	b, ok := s[c]
	if !ok {
		return nil, sheaf.NotFound.New("no block " + c.String())
	}
	return b, nil
}

// links returns a link system that writes to the store.
func (s blockStore) links() *ipld.LinkSystem {
	l := cidlink.DefaultLinkSystem()
	l.StorageWriteOpener = func(linking.LinkContext) (io.Writer, linking.BlockWriteCommitter, error) {
		var b bytes.Buffer
		return &b, func(l ipld.Link) error { s[l.(cidlink.Link).Cid] = b.Bytes(); return nil }, nil
	}
	return &l
}

// put stores a block and returns its CID.
func (s blockStore) put(t *testing.T, codec uint64, block []byte) cid.Cid {
	t.Helper()
	c, err := cid.Prefix{Version: 1, Codec: codec, MhType: multihash.SHA2_256, MhLength: 32}.Sum(block)
	if err != nil {
		t.Fatal(err)
	}
	s[c] = block
	return c
}

// encodeNode encodes a dag-pb node: links in the given order, then the data.
func encodeNode(data []byte, links ...[]byte) []byte {
	var b []byte
	for _, l := range links {
		b = protowire.AppendBytes(protowire.AppendTag(b, 2, protowire.BytesType), l)
	}
	return protowire.AppendBytes(protowire.AppendTag(b, 1, protowire.BytesType), data)
}

func encodeLink(c cid.Cid, name string, size uint64) []byte {
	b := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), c.Bytes())
	b = protowire.AppendString(protowire.AppendTag(b, 2, protowire.BytesType), name)
	return protowire.AppendVarint(protowire.AppendTag(b, 3, protowire.VarintType), size)
}

// encodeUnixFS encodes the UnixFS part of a node.
func encodeUnixFS(kind int64, content string, size uint64, sizes ...uint64) []byte {
	b := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(kind))
	if content != "" {
		b = protowire.AppendString(protowire.AppendTag(b, 2, protowire.BytesType), content)
	}
	if kind == data.Data_File {
		b = protowire.AppendVarint(protowire.AppendTag(b, 3, protowire.VarintType), size)
	}
	for _, s := range sizes {
		b = protowire.AppendVarint(protowire.AppendTag(b, 4, protowire.VarintType), s)
	}
	return b
}

func readFile(t *testing.T, s *Source, path string) (string, error) {
	t.Helper()
	f, err := s.Open(t.Context(), path, "")
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	return string(b), err
}

// TestKnownCIDs compares CIDs with the output of ipfs add.
func TestKnownCIDs(t *testing.T) {
	blocks := blockStore{}
	v0 := encodeNode(encodeUnixFS(data.Data_File, "hello world\n", 12))
	for encoded, block := range map[string][]byte{
		"bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4": []byte("hello world\n"),
		"QmT78zSuBmuS4z925WZfrqQ1qHaJ56DQaTfyMUF7F8ff5o":              v0,
	} {
		c, err := Parse(encoded)
		if err != nil {
			t.Fatal(err)
		}
		blocks[c] = block
		s, err := New(blocks, c, "")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := readFile(t, s, encoded); err != nil || got != "hello world\n" {
			t.Errorf("%s: got %q, %v, want hello world", encoded, got, err)
		}
		if all := sourcetest.List(t, s, source.Scope{}); len(all) != 1 || all[0].Path != encoded || all[0].Tag != "cid:"+encoded ||
			all[0].Size != 12 {
			t.Errorf("%s: got %+v, want one file of 12 bytes", encoded, all)
		}
	}
	empty, err := Parse("QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn")
	if err != nil {
		t.Fatal(err)
	}
	blocks[empty] = encodeNode(encodeUnixFS(data.Data_Directory, "", 0))
	s, err := New(blocks, empty, "")
	if err != nil {
		t.Fatal(err)
	}
	if all := sourcetest.List(t, s, source.Scope{}); len(all) != 0 {
		t.Errorf("empty directory: got %+v, want no entries", all)
	}
}

// TestShards checks that a directory in shards behaves like others.
func TestShards(t *testing.T) {
	blocks := blockStore{}
	links := blocks.links()
	want := map[string]string{}
	var names []entry
	for i := range 9000 {
		name := fmt.Sprintf("name-%d", i)
		want[name] = name
		names = append(names, entry{name, blocks.put(t, cid.Raw, []byte(name))})
	}
	root := buildDirectory(t, links, names)
	if n, err := decode(root, blocks[root]); err != nil || n.kind != data.Data_HAMTShard {
		t.Fatalf("got %+v, %v, want a sharded directory", n, err)
	}
	s, err := New(blocks, root, "")
	if err != nil {
		t.Fatal(err)
	}
	last := ""
	for _, e := range sourcetest.List(t, s, source.Scope{}) {
		if e.Path <= last || e.Size != int64(len(want[e.Path])) {
			t.Fatalf("got %+v after %q, want ascending order and the original size", e, last)
		}
		last = e.Path
		delete(want, e.Path)
	}
	if len(want) > 0 {
		t.Errorf("got %d names missing, want 0", len(want))
	}
	if got, err := readFile(t, s, "name-4711"); err != nil || got != "name-4711" {
		t.Errorf("got %q, %v, want name-4711", got, err)
	}
}

type entry struct {
	name string
	cid  cid.Cid
}

func buildDirectory(t *testing.T, links *ipld.LinkSystem, entries []entry) cid.Cid {
	t.Helper()
	all := make([]dagpb.PBLink, 0, len(entries))
	for _, e := range entries {
		l, err := builder.BuildUnixFSDirectoryEntry(e.name, int64(len(e.name)), cidlink.Link{Cid: e.cid})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, l)
	}
	l, _, err := builder.BuildUnixFSDirectory(all, links)
	if err != nil {
		t.Fatal(err)
	}
	return l.(cidlink.Link).Cid
}

func TestRanges(t *testing.T) {
	blocks := blockStore{}
	var encoded strings.Builder
	for i := range 40_000 {
		fmt.Fprintf(&encoded, "%07d\n", i)
	}
	content := encoded.String()
	link, _, err := builder.BuildUnixFSFile(strings.NewReader(content), "size-1000", blocks.links()) // 320 leaves: two levels
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(blocks, link.(cidlink.Link).Cid, "")
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.Open(t.Context(), link.String(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if b, err := io.ReadAll(f); err != nil || string(b) != content {
		t.Errorf("got %d of %d bytes, %v, want all", len(b), len(content), err)
	}
	for _, r := range [][2]int{{0, 1}, {999, 2}, {173_999, 2}, {174_000, 1000}, {5, 200_000}, {len(content) - 1, 1}} {
		p := make([]byte, r[1])
		if n, err := f.ReadAt(p, int64(r[0])); err != nil || string(p[:n]) != content[r[0]:r[0]+r[1]] {
			t.Errorf("at offset %d: got %d bytes, %v, want %d of the content", r[0], n, err, r[1])
		}
	}
	if n, err := f.ReadAt(make([]byte, 10), int64(len(content)-3)); n != 3 || !errors.Is(err, io.EOF) {
		t.Errorf("at the end: got %d, %v, want 3, EOF", n, err)
	}
	// A flipped bit in any block is detected by its CID, and no content of the block is read.
	for c, block := range blocks {
		bad := bytes.Clone(block)
		bad[len(bad)/2] ^= 1
		blocks[c] = bad
		s, err := New(blocks, link.(cidlink.Link).Cid, "")
		if err != nil {
			t.Fatal(err)
		}
		got, err := readFile(t, s, link.String())
		if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), c.String()) || !strings.HasPrefix(content, got) {
			t.Fatalf("block %s flipped: got %d bytes, %v, want only intact bytes, and Unavailable with the CID", c, len(got), err)
		}
		blocks[c] = block
	}
}

func TestLinks(t *testing.T) {
	blocks := blockStore{}
	leaf := blocks.put(t, cid.Raw, []byte("content"))
	symlink := func(target string) cid.Cid {
		return blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_Symlink, target, 0)))
	}
	inner := blocks.put(t, cid.DagProtobuf,
		encodeNode(encodeUnixFS(data.Data_Directory, "", 0), encodeLink(leaf, "file", 7), encodeLink(symlink("../top"), "up", 9)))
	root := blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_Directory, "", 0),
		encodeLink(symlink("/etc/shadow"), "abs", 9), encodeLink(inner, "d", 50), encodeLink(symlink("d"), "dir", 9),
		encodeLink(symlink("dir/file"), "far", 9), encodeLink(symlink("nothing"), "gone", 9), encodeLink(symlink("loop"), "loop", 9),
		encodeLink(symlink("../../x"), "out", 9), encodeLink(symlink("d/file"), "top", 9)))
	s, err := New(blocks, root, "")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]sheaf.EntryKind{
		"abs": sheaf.EntryEscape, "d": sheaf.EntryDir, "d/file": sheaf.EntryFile, "d/up": sheaf.EntryFile, "dir": sheaf.EntryDirLink,
		"gone": sheaf.EntryDangling,
		"far":  sheaf.EntryFile, "loop": sheaf.EntryDangling, "out": sheaf.EntryEscape, "top": sheaf.EntryFile,
	}
	for _, e := range sourcetest.List(t, s, source.Scope{}) {
		if e.Kind != want[e.Path] || (e.Link == "d") != (e.Path == "dir") {
			t.Errorf("%s is a %s to %q, want a %s", e.Path, e.Kind, e.Link, want[e.Path])
		}
		delete(want, e.Path)
	}
	if len(want) > 0 {
		t.Errorf("got no entries for %v, want them listed", want)
	}
	if got, err := readFile(t, s, "d/up"); err != nil || got != "content" {
		t.Errorf("d/up: got %q, %v, want content", got, err)
	}
	// A directory and a single file as the source.
	for subPath, path := range map[string]string{"d": "file", "d/file": "file", "dir": "file", "top": "top"} {
		s, err := New(blocks, root, subPath)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := readFile(t, s, path); err != nil || got != "content" {
			t.Errorf("%s, %s: got %q, %v, want content", subPath, path, got, err)
		}
	}
	for _, subPath := range []string{"nothing", "d/file/x", "out"} {
		s, err := New(blocks, root, subPath)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil }); sheaf.ClassOf(err) != sheaf.NotFound {
			t.Errorf("%s: got %v, want NotFound", subPath, err)
		}
	}
}

// TestHostileBlocks checks blocks whose claims contradict their parts.
func TestHostileBlocks(t *testing.T) {
	blocks := blockStore{}
	leaf := blocks.put(t, cid.Raw, []byte("content"))
	dir := func(links ...[]byte) cid.Cid {
		return blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_Directory, "", 0), links...))
	}
	for name, root := range map[string]cid.Cid{
		"no node":             blocks.put(t, cid.DagProtobuf, []byte("\xff\xff\xff\xff")),
		"no data":             blocks.put(t, cid.DagProtobuf, nil),
		"no UnixFS":           blocks.put(t, cid.DagProtobuf, encodeNode([]byte("\xff\xff\xff"))),
		"unknown kind":        blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(77, "", 0))),
		"metadata":            blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_Metadata, "", 0))),
		"size of its own":     blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_File, "abc", 1<<40))),
		"size of parts":       blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_File, "", 8, 8), encodeLink(leaf, "", 7))),
		"sizes without parts": blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_File, "", 7, 7))),
		"parts without sizes": blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_File, "", 0), encodeLink(leaf, "", 7))),
		"sizes past the end": blocks.put(t, cid.DagProtobuf,
			encodeNode(encodeUnixFS(data.Data_File, "", 6, 1<<63, 1<<63), encodeLink(leaf, "", 7), encodeLink(leaf, "", 7))),
		"climbing name":     dir(encodeLink(leaf, "..", 7)),
		"name with a slash": dir(encodeLink(leaf, "../../etc/passwd", 7)),
		"no name":           dir(encodeLink(leaf, "", 7)),
		"name twice":        dir(encodeLink(leaf, "a", 7), encodeLink(leaf, "a", 7)),
		"shards without number": blocks.put(t, cid.DagProtobuf,
			encodeNode(encodeUnixFS(data.Data_HAMTShard, "", 0), encodeLink(leaf, "00a", 7))),
		"a shard that is none": blocks.put(t, cid.DagProtobuf,
			encodeNode(append(encodeUnixFS(data.Data_HAMTShard, "", 0), 0x30, 0x80, 0x02), encodeLink(leaf, "00", 7))),
	} {
		s, err := New(blocks, root, "")
		if err == nil {
			err = s.List(t.Context(), source.Scope{}, func(entries []sheaf.Entry) error {
				for _, e := range entries {
					if _, err := readFile(t, s, e.Path); err != nil {
						return err
					}
				}
				return nil
			})
		}
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want Invalid", name, err)
		}
	}
	for _, s := range []string{"", "x", "bafy", "Qm", "QmT78zSuBmuS4z925WZfrqQ1qHaJ56DQaTfyMUF7F8ff5",
		"bafyreigh2akiscaildcqabsyg3dfr6chu3fgpregiymsck7e7aqa4s52zy" /* dag-cbor */, insecureCID(t)} {
		if _, err := Parse(s); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("CID %q: got %v, want Invalid", s, err)
		}
	}
	// A CID with embedded content.
	inline, err := cid.Prefix{Version: 1, Codec: cid.Raw, MhType: multihash.IDENTITY, MhLength: -1}.Sum([]byte("inline"))
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(blockStore{}, inline, "")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := readFile(t, s, inline.String()); err != nil || got != "inline" {
		t.Errorf("inline CID: got %q, %v, want inline", got, err)
	}
}

// insecureCID returns a CID with an insecure hash.
func insecureCID(t *testing.T) string {
	t.Helper()
	c, err := cid.Prefix{Version: 1, Codec: cid.Raw, MhType: multihash.SHA1, MhLength: 20}.Sum([]byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	return c.String()
}

func FuzzDecode(f *testing.F) {
	f.Add(encodeNode(encodeUnixFS(data.Data_File, "hello", 5)))
	f.Add(encodeNode(encodeUnixFS(data.Data_Directory, "", 0)))
	f.Fuzz(func(t *testing.T, block []byte) {
		blocks := blockStore{}
		c := blocks.put(t, cid.DagProtobuf, block)
		if n, err := decode(c, block); err == nil && n.size < 0 {
			t.Errorf("got the size %d, want it non-negative", n.size)
		}
	})
}

// TestIncorrectSizes checks directories with wrong file sizes. The format leaves them unchecked, and some tools write 0
// or nonsense.
func TestIncorrectSizes(t *testing.T) {
	content := strings.Repeat("x", 100)
	for size, listed := range map[uint64]int64{0: 100, 100: 100, 1 << 40: 100, 7: 7} {
		blocks := blockStore{}
		file := blocks.put(t, cid.Raw, []byte(content))
		root := blocks.put(t, cid.DagProtobuf, encodeNode(encodeUnixFS(data.Data_Directory, "", 0), encodeLink(file, "a", size)))
		s, err := New(blocks, root, "")
		if err != nil {
			t.Fatal(err)
		}
		if all := sourcetest.List(t, s, source.Scope{}); len(all) != 1 || all[0].Size != listed {
			t.Errorf("declared size %d: got %+v, want one file of %d bytes", size, all, listed)
		}
		f, err := s.Open(t.Context(), "a", "cid:"+file.String())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(f); err != nil || string(got) != content || f.Entry().Size != 100 {
			t.Errorf("declared size %d: got %d bytes, %v, %+v, want 100", size, len(got), err, f.Entry())
		}
	}
}

package results

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/pack"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// upload reads an upload like a result whose partitions are its packs. Its manifest is built from its indexes.
type upload struct{ result }

// packFile is the file of a partition that has the pack.
var packFile = &sheaf.File{Output: pack.OutputName, Path: pack.FileName}

// OpenUpload opens upload:// sources. Each namespace has its own entries in the cache, so that a digest reveals nothing of others.
func (r *Reader) OpenUpload(rawURL string) (source.Source, error) {
	namespace, _, ok := sheaf.CutUpload(rawURL)
	if !ok {
		return nil, source.InvalidURL(rawURL, "names no upload", "write the URL that `agent input upload` prints")
	}
	u := &upload{result{reader: r, run: sheaf.RunID(rawURL)}}
	files := merged.New(merged.Config{
		Output: pack.OutputName, Manifest: u.manifest, Open: u.open, Corrupt: u.corrupt, LinkTargets: true,
		FetchShared: u.sharedFetcher(u.open), Locate: u.holder,
		OpenStored: func(ctx context.Context, _ *sheaf.File, p sheaf.Part) *intact.File {
			return u.openStored(ctx, packFile, p)
		},
	})
	return &cache.Source{Source: files, URL: rawURL, Scope: sheaf.UploadURL(namespace, ""), ByContent: true, Cache: r.Cache}, nil
}

// openPack reads a range of a pack; length 0 reads to its end. whole is as in [fileRange].
func (u *upload) openPack(ctx context.Context, n int, offset, length int64, whole *wire.WholePart) (io.ReadCloser, error) {
	r, err := u.openFile(ctx, fileRange{file: packFile, part: packPart(n), offset: offset, length: length, whole: whole})
	if err != nil && ctx.Err() == nil {
		return nil, u.lost(err)
	}
	return r, err
}

func packPart(n int) sheaf.Part { return sheaf.Part{Partition: n, Attempt: 1} }

func (u *upload) holder(ctx context.Context, p sheaf.Part) (sheaf.NodeID, error) {
	loc, err := u.locate(ctx, p.Partition, false)
	return loc.node, err
}

// lost returns an error that is no loss of the execution: only the user's command can help, once the partition has failed.
func (u *upload) lost(cause error) error {
	return sheaf.Unavailable.Errorf("%s is lost or unreachable: %v", u.run, cause).WithHint(sheaf.HintUploadAgain)
}

func (u *upload) open(ctx context.Context, _ *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	if length == 0 {
		length = p.Size - offset
	}
	var whole *wire.WholePart
	if offset == 0 && length == p.Size {
		whole = &wire.WholePart{Offset: uint64(p.Offset), Length: uint64(p.Size), Sha256: p.SHA256}
	}
	return u.openPack(ctx, p.Partition, p.Offset+offset, length, whole)
}

func (u *upload) corrupt(ctx context.Context, f *sheaf.File, p sheaf.Part) error {
	u.verify(ctx, packFile, packPart(p.Partition))
	return stored.Damaged(u.lost(fmt.Errorf("%q is corrupt", f.Path)))
}

func (u *upload) manifest(ctx context.Context) (path string, release func(), err error) {
	return u.reader.Cache.Get(ctx, cache.NewKey(string(u.run), "manifest", cache.UnknownSize), u.writeManifest)
}

func (u *upload) writeManifest(ctx context.Context, to io.Writer) error {
	list, err := withRetry(ctx, func(bool) (*wire.Outputs, error) { return u.queryOutputs(ctx, &wire.ReadOutputsRequest{Result: true}) })
	if err != nil {
		return err
	}
	var digests []pack.Digest
	numbers := map[pack.Digest]int{}
	for b := list.GetDigest(); len(b) >= sha256.Size; b = b[sha256.Size:] {
		numbers[pack.Digest(b)] = len(digests)
		digests = append(digests, pack.Digest(b))
	}
	w := bufio.NewWriter(to)
	for n, digest := range digests[:min(list.GetFiles(), uint64(len(digests)))] {
		index, err := u.readIndex(ctx, n, digest)
		if err != nil {
			return err
		}
		for i := range index.Entries {
			f, err := manifestFile(index, &index.Entries[i], numbers)
			if err != nil {
				return sheaf.Invalid.Errorf("%s is malformed", u.run).WithCause(err)
			}
			if _, err := w.Write(append(f.AppendJSON(w.AvailableBuffer()), '\n')); err != nil {
				return err
			}
		}
	}
	return w.Flush()
}

func (u *upload) readIndex(ctx context.Context, n int, digest pack.Digest) (*pack.Index, error) {
	r, err := u.openPack(ctx, n, 0, 0, &wire.WholePart{Sha256: hex.EncodeToString(digest[:])})
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, sheaf.MaxPackBytes))
	if err != nil {
		return nil, u.lost(err)
	}
	if sha256.Sum256(b) != digest {
		return nil, u.corrupt(ctx, &sheaf.File{Path: "index"}, sheaf.Part{Partition: n})
	}
	return pack.Decode(b)
}

// manifestFile converts an entry of an index. numbers has the position of each pack in the upload.
func manifestFile(index *pack.Index, e *pack.Entry, numbers map[pack.Digest]int) (sheaf.File, error) {
	f := sheaf.File{Output: pack.OutputName, Path: e.Path, Size: e.Size(), Mode: 0o644, Link: e.Link}
	if (e.Kind == pack.Dir) != strings.HasSuffix(e.Path, "/") {
		return f, errors.New("a directory is not named as one")
	}
	if e.Kind == pack.Executable {
		f.Mode = 0o755
	}
	if e.MTime != 0 {
		f.Modified = time.Unix(0, e.MTime)
	}
	digest := sha256.Sum256(nil)
	for _, p := range e.Parts {
		n, ok := numbers[index.Packs[p.Pack].Digest]
		if !ok || p.Size == 0 {
			return f, fmt.Errorf("%q has a part that is empty, or not in the upload", e.Path)
		}
		digest = p.Digest
		f.Parts = append(f.Parts,
			sheaf.Part{Partition: n, Attempt: 1, Offset: p.Offset, Size: p.Size, SHA256: hex.EncodeToString(p.Digest[:])})
	}
	if len(e.Parts) <= 1 {
		f.SHA256 = hex.EncodeToString(digest[:])
	}
	return f, nil
}

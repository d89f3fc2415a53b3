package publish

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"path"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minRemoteBytes is how much of a result other nodes must store to be asked. Relaying less is quicker than the probe.
	minRemoteBytes = 1 << 20
	// maxHolders limits the nodes that write concurrently, since all write below one prefix of one service.
	maxHolders = 64
)

// Holders has a node write its files, after it has found the content of probe in the bucket. It calls written with the ID of each file that
// is there, and never after it has returned. The merge writes the others.
type Holders func(ctx context.Context, node sheaf.NodeID, probe string, files iter.Seq[HeldFile], written func(id int))

// HeldFile is a merged file that is exactly one file of one partition.
type HeldFile struct {
	*sheaf.File
	ID     int
	Object string
}

// manifestLine locates a line of the merged manifest.
type manifestLine struct {
	offset        int64
	length, index uint32
}

// heldFiles is an index of the merged manifest. Each node needs its own queue, because neighboring files are mostly on one node.
type heldFiles struct {
	manifest    io.ReaderAt
	byNode      map[sheaf.NodeID][]manifestLine
	lines       uint32
	remoteBytes int64
}

// isOnePart reports whether a merged file is exactly one file of one partition.
func isOnePart(f *sheaf.File) bool {
	return f.Link == "" && len(f.Parts) == 1 && f.Parts[0].Offset == 0 && !f.Parts[0].Newline
}

func indexHeldFiles(manifest io.ReaderAt, self sheaf.NodeID) (*heldFiles, error) {
	held := &heldFiles{manifest: manifest, byNode: map[sheaf.NodeID][]manifestLine{}}
	for dec := json.NewDecoder(io.NewSectionReader(manifest, 0, math.MaxInt64)); ; held.lines++ {
		var f sheaf.File
		start := dec.InputOffset()
		if err := dec.Decode(&f); errors.Is(err, io.EOF) {
			return held, nil
		} else if err != nil {
			return nil, fmt.Errorf("read the merged manifest: %w", err)
		}
		if !isOnePart(&f) {
			continue
		}
		node := f.Parts[0].Node
		held.byNode[node] = append(held.byNode[node], manifestLine{start, uint32(dec.InputOffset() - start), held.lines})
		if node != self {
			held.remoteBytes += f.Size
		}
	}
}

// files yields the files of a node, with their positions in its list as IDs. It ends at an error, which the second pass meets again.
func (h *heldFiles) files(node sheaf.NodeID, objectName func(*sheaf.File) string) iter.Seq[HeldFile] {
	return func(yield func(HeldFile) bool) {
		for id, line := range h.byNode[node] {
			f := &sheaf.File{}
			err := json.NewDecoder(io.NewSectionReader(h.manifest, line.offset, int64(line.length))).Decode(f)
			if err != nil || !yield(HeldFile{f, id, objectName(f)}) {
				return
			}
		}
	}
}

// writeByHolders is the first pass over a result, in which each node writes the files that it stores. It returns the lines of the manifest
// that are written, or nil if it has not tried.
func (w *writer) writeByHolders(ctx context.Context) ([]bool, error) {
	if _, isBucket := w.dest.(bucketDestination); !isBucket || w.in.Holders == nil {
		return nil, nil
	}
	held, err := indexHeldFiles(w.in.Manifest.(io.ReaderAt), w.in.Node)
	if err != nil || held.remoteBytes == 0 || held.remoteBytes < minRemoteBytes && !w.in.IsDirect {
		return nil, err
	}
	probe := rand.Text()
	err = w.dest.Put(ctx, Object{Name: probeName(w.dir), Size: int64(len(probe))}, func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(probe)), nil
	})
	if err != nil {
		return nil, err
	}
	written := make([]bool, held.lines)
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(maxHolders)
	for node, lines := range held.byNode {
		files := held.files(node, w.objectName)
		mark := func(id int) {
			if id < len(lines) {
				written[lines[id].index] = true
			}
		}
		g.Go(func() error {
			if node == w.in.Node {
				return w.writeOwnFiles(groupCtx, files, mark)
			}
			w.in.Holders(groupCtx, node, probe, files, mark)
			return groupCtx.Err()
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	_ = w.dest.Clear(ctx, path.Join(w.dir, probeDir), func(string, bool) bool { return false }) // some buckets forbid it; no list names it
	return written, nil
}

func (w *writer) writeOwnFiles(ctx context.Context, files iter.Seq[HeldFile], written func(id int)) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrent)
	for f := range files {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			if _, err := w.writeFile(ctx, f.File); err != nil {
				return publishError(f.File, err)
			}
			written(f.ID)
			return nil
		})
	}
	return g.Wait()
}

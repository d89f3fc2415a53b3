package merge

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

// SupplyFunc makes an empty file show a stored one, which it takes over, or reports that it cannot. name begins with that of the output.
type SupplyFunc func(ctx context.Context, name string, f *intact.File, dst *os.File) (bool, error)

// Gather writes the merged outputs of the partitions to dir/outputs/<name>, in the same form in which users
// receive the result. It verifies every file against its digest. Large files of this node's store are first offered to supply.
func (m *Merge) Gather(ctx context.Context, dir string, supply SupplyFunc) error {
	spool, err := tempfile.Create(m.Dir)
	if err != nil {
		return fmt.Errorf("spool the merged manifest: %w", err)
	}
	defer func() { _ = spool.Close() }() // all data is read back by then
	buf := bufio.NewWriterSize(spool, 256<<10)
	sum, err := merge.Merge(ctx, m.Job.Outputs, m.partitions(ctx), buf, merge.Options{Dir: m.Dir, HasRows: m.Job.Split.HasRows()})
	if err == nil {
		err = buf.Flush()
	}
	if err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("read the merged manifest: %w", err)
	}
	_, err = result.Write(ctx, dir, result.Source{
		Run: m.Run, Manifest: spool, SHA256: hex.EncodeToString(sum.SHA256[:]),
		Supply: func(ctx context.Context, name string, l *output.Line, p sheaf.Part, dst *os.File) (bool, error) {
			if p.Node != m.Node {
				return false, nil
			}
			f := m.Files.OpenWhole(m.fileRequest(&l.File, p, 0, 0), p)
			if f == nil {
				return false, nil
			}
			f.Mode, f.Modified = result.WantedMode(l), l.Modified
			return supply(ctx, name, f, dst)
		},
		OnCorrupt: func(ctx context.Context, f sheaf.File, p sheaf.Part) error {
			m.verify(ctx, &f, p)
			return stored.ErrDamaged
		},
		Fetch: func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			if !m.Job.Reuse || !sheaf.IsRegionNode(p.Node) || p.Size == 0 || !m.takeCacheBytes(p.Size) {
				return m.openAt(ctx, &f, p, offset)
			}
			return p.Open(offset, 0, func(offset, length int64) (io.ReadCloser, error) { return m.openCached(ctx, &f, p, offset, length) })
		},
	})
	return err
}

// verify has the holder of a partition's file read all of it, so that it reports one that is corrupt.
func (m *Merge) verify(ctx context.Context, f *sheaf.File, p sheaf.Part) {
	if r, err := m.openFile(ctx, f, p, 0, 0); err == nil {
		_, _ = io.Copy(io.Discard, r) // fails if the file is corrupt
		_ = r.Close()
	}
}

// takeCacheBytes reports whether CacheBytes has space for another file.
func (m *Merge) takeCacheBytes(size int64) bool {
	return size <= m.CacheBytes && m.cached.Add(size) <= m.CacheBytes
}

// openCached is like openFile, but fetches equal files only once, also for later runs.
func (m *Merge) openCached(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	file, err := m.cachedFile(ctx, f, p)
	if err != nil { // the cache may be full or damaged
		return m.openFile(ctx, f, p, offset, length)
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(file, offset, cmp.Or(length, math.MaxInt64-offset)), file}, nil
}

// cachedFile opens the cache's intact copy of a partition's file.
func (m *Merge) cachedFile(ctx context.Context, f *sheaf.File, p sheaf.Part) (*os.File, error) {
	path, release, err := m.Cache.GetOrCreate(ctx, "output "+m.Job.Namespace+" "+p.SHA256, func(ctx context.Context, w io.Writer) error {
		body, err := m.openFile(ctx, f, p, 0, 0)
		if err != nil {
			return err
		}
		defer body.Close()
		_, err = io.Copy(w, io.LimitReader(body, p.Offset+p.Size+1))
		return err
	})
	if err != nil {
		return nil, err
	}
	defer release() // an open file outlives its eviction
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, file); err != nil || hex.EncodeToString(sum.Sum(nil)) != p.SHA256 {
		return nil, errors.Join(errors.New("it differs from its digest"), file.Close())
	}
	return file, nil
}

// request returns this attempt's request for the outputs, starting at a partition.
func (m *Merge) request(from uint32) *wire.ReadOutputsRequest {
	req := &wire.ReadOutputsRequest{Run: string(m.Run), Generation: m.Generation, From: from, Node: string(m.Node)}
	if m.Reduce {
		req.ReduceAttempt = m.Attempt
	} else {
		req.MergeAttempt = m.Attempt
	}
	return req
}

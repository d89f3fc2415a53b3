package source

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
)

// The runs and triggers of 0.10.0 have these stamps of local files. They are computed only to compare with those.

// sampleBytes is the size of a sample, and of a read.
const sampleBytes = 32 << 10

// saltForOld returns the key in the table under which the old stamp of a file is its ID, and its version the digest.
func (s Stamping) saltForOld(hash uint64) uint64 {
	if s.IsPoll {
		return hash + 1
	}
	return ^hash
}

func (s *fileSource) findOldStamp(ctx context.Context, e *sheaf.Entry, f *os.File) (uint64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	t, hash, stagingDir := s.config.Versions, s.config.Stamping.saltForOld(s.hashPath(e.Path)), s.config.StagingDir
	key, _ := fileversion.Key(f.Name(), info)
	if known := t.get(hash); known.key == key && known.digest == e.Version {
		return known.id, nil
	}
	if s.config.Stamping.IsPoll {
		stagingDir = ""
	}
	key = fileversion.Settle(f)
	stamp, err := computeOldStamp(ctx, f, info, stagingDir)
	if err == nil && key != 0 {
		t.put(hash, version{key: key, digest: e.Version, id: stamp})
	}
	return stamp, err
}

// computeOldStamp hashes the permissions and the content. Of a large file that staging cannot link, it takes the inode, the birth time,
// three samples and, except in a poll, the change time.
func computeOldStamp(ctx context.Context, f *os.File, info fs.FileInfo, stagingDir string) (uint64, error) {
	size, state, buf := info.Size(), inode.Of(info), make([]byte, min(info.Size()+sha256.Size, sampleBytes))
	sum := sha256.New()
	head := binary.BigEndian.AppendUint32(nil, uint32(info.Mode().Perm()))
	step := int64(len(buf))
	if size > MaxAwaitedBytes && !sameFileSystem(f, stagingDir) {
		head = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(head, state.Number), uint64(birthTime(f)))
		if stagingDir != "" {
			head = binary.BigEndian.AppendUint64(head, uint64(state.Changed))
		}
		step = (size - step + 1) / 2
	}
	sum.Write(head)
	for offset := int64(0); offset < size; offset += step {
		n, err := f.ReadAt(buf[:min(int64(len(buf)), size-offset)], offset)
		if err = cmp.Or(ctx.Err(), err); err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		sum.Write(buf[:n])
	}
	return binary.BigEndian.Uint64(sum.Sum(nil)), nil
}

package merge

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/sheaf"
)

// maxCompressedTop is how many bytes are read of a compressed table whose first bytes yield no rows. bzip2 yields nothing before the
// end of a block, which has up to 900 kB.
const maxCompressedTop = 1 << 20

// decompressing admits one decompression at a time, because a reader of xz allocates its largest window.
var decompressing sync.Mutex

// needsTop reports whether a file is a table whose recorded header is not its first row.
func needsTop(f *sheaf.File) bool {
	name := decompress.TrimAnySuffix(f.Path)
	if f.Link != "" || f.Size == 0 || !output.MayHaveHeader(name) {
		return false
	}
	return name != f.Path || decompress.Format([]byte(f.Header)) != "" || merge.HidesFirstRow(f.Header)
}

// readTop reads the top of a table with so many bytes. That of a corrupt file has what could be decompressed.
func readTop(ctx context.Context, size int64, read func(offset, length int64) ([]byte, error)) (top merge.Top, err error) {
	for _, limit := range []int64{output.MaxHeader, maxCompressedTop} {
		prefix, err := read(0, min(size, limit))
		if err != nil {
			return top, err
		}
		format := decompress.Format(prefix)
		isCompressed := decompress.IsSupported(format)
		if isCompressed {
			prefix = decompressPrefix(ctx, prefix, format)
		}
		var isWhole bool
		top, isWhole = merge.NewTop(prefix, isCompressed)
		if isWhole || size <= limit || len(prefix) == output.MaxHeader {
			break
		}
	}
	return top, ctx.Err()
}

// decompressPrefix returns up to [output.MaxHeader] bytes from the beginning of a compressed file.
func decompressPrefix(ctx context.Context, prefix []byte, format string) []byte {
	decompressing.Lock()
	defer decompressing.Unlock()
	r, err := decompress.Open(ctx, bytes.NewReader(prefix), format)
	if err != nil {
		return nil
	}
	defer r.Close()
	text, _ := io.ReadAll(io.LimitReader(r, output.MaxHeader)) // a prefix ends unexpectedly
	return text
}

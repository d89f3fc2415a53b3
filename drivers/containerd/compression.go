package containerd

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/sheaf-run/agent/data/decompress"
)

// openTar reads an image archive that may be compressed as a whole, as by `docker save IMAGE | gzip`. It does not close the archive.
func openTar(ctx context.Context, archive io.Reader) (io.ReadCloser, error) {
	in := bufio.NewReaderSize(archive, 64<<10)
	prefix, err := in.Peek(decompress.PrefixSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if format := decompress.Format(prefix); decompress.IsSupported(format) {
		return decompress.Open(ctx, in, format)
	}
	return io.NopCloser(in), nil
}

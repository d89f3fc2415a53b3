package archive

import (
	"archive/zip"
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/ulikunitz/xz/lzma"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/source/archive/deflate64"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

// Zip compression methods by their number in the specification, APPNOTE 4.4.5. Methods without a reader are listed
// for error messages.
var (
	methods = map[uint16]zip.Decompressor{
		9:  deflate64.NewReader,
		12: func(r io.Reader) io.ReadCloser { return io.NopCloser(bzip2.NewReader(r)) },
		20: unzstd,
		93: unzstd,
		95: unxz,
	}
	// lzmaMethod is registered for each member, since its reader needs the member's size.
	lzmaMethod  uint16 = 14
	methodNames        = map[uint16]string{
		1: "Shrink", 2: "Reduce", 3: "Reduce", 4: "Reduce", 5: "Reduce", 6: "Implode", 10: "PKWARE Implode", 16: "CMPSC", 18: "TERSE",
		19: "LZ77",
		94: "MP3", 96: "JPEG", 97: "WavPack", 98: "PPMd", 99: "AES",
	}
)

func unzstd(r io.Reader) io.ReadCloser { return readerOrError(openZstd(r)) }

func unxz(r io.Reader) io.ReadCloser {
	return readerOrError(openCompressed(context.Background(), r, decompress.XZ)) // only zstd waits for memory
}

// unlzma reads an LZMA stream that unpacks to size bytes. In a zip the stream begins with the format's version and
// the size of its properties. It lacks the length that LZMA readers expect after the properties.
func unlzma(size uint64) zip.Decompressor {
	return func(r io.Reader) io.ReadCloser {
		in := bufio.NewReader(r)
		var head [4 + 5]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return readerOrError(nil, io.ErrUnexpectedEOF)
		}
		header := binary.LittleEndian.AppendUint64(head[4:], size)
		z, err := lzma.ReaderConfig{DictCap: decompress.MaxStreamWindow}.NewReader(io.MultiReader(bytes.NewReader(header), in))
		return readerOrError(errorClassifier{io.NopCloser(z)}, err)
	}
}

// readerOrError returns r, or a reader that fails with err.
func readerOrError(r io.ReadCloser, err error) io.ReadCloser {
	if err != nil {
		return errorClassifier{io.NopCloser(errReader{err})}
	}
	return r
}

// errReader is the reader of a stream that could not be opened.
type errReader struct{ err error }

func (f errReader) Read([]byte) (int, error) { return 0, f.err }

// readZip copies the archive to a temporary file first, since its directory is at the end.
func (p *packer) readZip(r io.Reader) error {
	f, err := tempfile.Create(p.limits.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := io.Copy(f, io.LimitReader(r, p.limits.Bytes+1))
	if err != nil {
		return fmt.Errorf("copy the archive to a temporary file: %w", err)
	}
	if size > p.limits.Bytes {
		return tooLarge(fmt.Sprintf("%d bytes", p.limits.Bytes), "the archive is larger than the limit for its content")
	}
	z, err := zip.NewReader(f, size)
	if err != nil {
		return corruptError(err)
	}
	if len(z.File) > p.limits.Members {
		return p.tooManyError()
	}
	for method, open := range methods {
		z.RegisterDecompressor(method, open)
	}
	for _, m := range z.File {
		z.RegisterDecompressor(lzmaMethod, unlzma(m.UncompressedSize64))
		if err := p.addZipMember(m); err != nil {
			return err
		}
	}
	return nil
}

func (p *packer) addZipMember(m *zip.File) error {
	rawName := zipName(&m.FileHeader)
	name, err := p.cleanName(rawName)
	if err != nil || name == "" {
		return err
	}
	if m.Flags&1 != 0 {
		return invalid("recreate it without a password", "member %q is encrypted", name)
	}
	mode := m.Mode()
	if strings.HasSuffix(rawName, "/") || mode.IsDir() && m.UncompressedSize64 == 0 {
		return p.add(member{Path: name, Kind: sheaf.EntryDir})
	}
	r, err := m.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		method := fmt.Sprintf("method %d", m.Method)
		if label := methodNames[m.Method]; label != "" {
			method += " (" + label + ")"
		}
		return invalid("recreate it with Deflate, the default of zip", "member %q is compressed by %s, which is not supported",
			name, method)
	}
	if err != nil {
		return corruptError(fmt.Errorf("%q: %w", name, err))
	}
	defer r.Close()
	if mode&os.ModeSymlink == 0 { // also with the mode of a pipe or device: zip records that of its stdin, and unzip ignores it
		return p.addFile(name, r, mode&0o111 != 0)
	}
	target, err := io.ReadAll(io.LimitReader(r, maxName+1))
	if err != nil {
		return corruptError(fmt.Errorf("%q: %w", name, err))
	}
	return p.add(member{Path: name, link: string(target)})
}

package archive

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	blockSize = 512 // of a tar
	// supportedFormats lists the supported formats for messages.
	supportedFormats = "supported are tar, zip, and files compressed by gzip, zstd, bzip2 or xz; leave out unpack to read the file as it is"
)

// unsupportedFormats are unsupported formats that users take for archives, with their first bytes.
var unsupportedFormats = []struct{ begin, name string }{
	{"7z\xbc\xaf\x27\x1c", "a 7-Zip archive"}, {"Rar!\x1a\x07", "a RAR archive"}, {"MSCF", "a cabinet (CAB)"},
	{"!<arch>\n", "an ar archive, as .deb and .a are"},
	{"\xed\xab\xee\xdb", "an RPM package"}, {"070701", "a cpio archive"}, {"070702", "a cpio archive"}, {"070707", "a cpio archive"},
	{"\xc7\x71", "a cpio archive"},
	{"\x1f\x9d", "compressed by compress (.Z)"}, {"\x1f\xa0", "compressed by compress (.Z)"}, {"LZIP", "compressed by lzip"},
	{"\x89LZO", "compressed by lzop"},
	{"\x04\x22\x4d\x18", "compressed by lz4"}, {"\x02\x21\x4c\x18", "compressed by lz4"}, {"\x5d\x00\x00", "compressed by lzma"},
}

// read detects the format by the first bytes and reads the archive.
func (p *packer) read() error {
	head := bufio.NewReaderSize(p.in, 64<<10)
	prefix, err := head.Peek(blockSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if isZip(prefix) {
		return p.readZip(head)
	}
	if c := compressions[decompress.Format(prefix)]; c != nil {
		return p.readCompressed(c, head)
	}
	switch {
	case isTar(prefix):
		return p.readTar(head)
	case isZero(prefix):
		return p.readEmptyTar(head)
	}
	for _, o := range unsupportedFormats {
		if bytes.HasPrefix(prefix, []byte(o.begin)) {
			return invalid(supportedFormats, "it is %s, which is not supported", o.name)
		}
	}
	return invalid(supportedFormats, "it is not an archive of a known format")
}

// readCompressed unpacks a compressed tar, or a single compressed file.
func (p *packer) readCompressed(c *compression, head io.Reader) error {
	r, err := openCompressed(p.in.ctx, head, c.format)
	if err != nil {
		return corruptError(err)
	}
	defer r.Close()
	inner := bufio.NewReaderSize(r, 64<<10)
	prefix, err := inner.Peek(blockSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return corruptError(err)
	}
	name, isTarName := c.trimSuffix(p.limits.Name)
	isTarName = isTarName || name == "" // without a name, the content decides
	switch {
	case isTar(prefix):
		return p.readTar(inner)
	case isZero(prefix) && isTarName:
		return p.readEmptyTar(inner)
	}
	name, err = p.cleanName(name)
	if err != nil || name == "" || strings.Contains(name, "/") {
		return invalid("add a name: …#unpack&name=data.csv", "it contains one file without a name")
	}
	return p.addFile(name, inner, false)
}

// isZip reports whether a file that starts with begin is a zip: with members, empty, or marked as part of a split
// archive.
func isZip(head []byte) bool {
	for _, mark := range []string{"PK\x03\x04", "PK\x05\x06", "PK\x07\x08PK\x03\x04", "PK00PK\x03\x04"} {
		if bytes.HasPrefix(head, []byte(mark)) {
			return true
		}
	}
	return false
}

// isTar reports whether a block is the header of a tar member. Old archives have no magic number, so the checksum
// decides.
func isTar(block []byte) bool {
	if len(block) >= 262 && string(block[257:262]) == "ustar" {
		return true
	}
	if len(block) < blockSize {
		return false
	}
	checksum, err := strconv.ParseInt(strings.Trim(string(block[148:156]), " \x00"), 8, 32)
	if err != nil {
		return false
	}
	var sum, signed int64 // some old tools summed signed bytes
	for i, b := range block {
		if i >= 148 && i < 156 {
			b = ' '
		}
		sum += int64(b)
		signed += int64(int8(b))
	}
	return checksum == sum || checksum == signed
}

// isZero reports whether a block marks the end of a tar.
func isZero(block []byte) bool { return len(block) == blockSize && len(bytes.Trim(block, "\x00")) == 0 }

// readEmptyTar reads a tar without members. Anything but zeros after its end is lost data, and an error.
func (p *packer) readEmptyTar(r io.Reader) error {
	buf := make([]byte, 64<<10)
	for {
		n, err := r.Read(buf)
		switch {
		case len(bytes.Trim(buf[:n], "\x00")) > 0:
			return invalid(supportedFormats, "it begins with zeros and is not an archive of a known format")
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return corruptError(err)
		}
	}
}

// corruptError marks err as caused by a corrupt archive, unless err reports an unsupported feature.
func corruptError(err error) error {
	if sheafErr, ok := errors.AsType[*sheaf.Error](err); ok {
		return sheafErr
	}
	return invalid("recreate it", "the archive is corrupt").WithCause(err)
}

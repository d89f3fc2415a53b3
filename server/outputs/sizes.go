package outputs

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// ScanSizes calls each with the output, path, size and link of every file of a merged manifest, in order, until it returns
// false. The other fields may be missing: it reads only the beginning of most lines.
func ScanSizes(manifest io.Reader, each func(sheaf.File) bool) error {
	in := bufio.NewReaderSize(manifest, maxLinePrefix)
	for more := true; more; {
		begin, err := in.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF) && len(begin) == 0:
			return nil
		case errors.Is(err, io.EOF):
			return errTruncated
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return fmt.Errorf("read the merged manifest: %w", err)
		}
		whole := err == nil
		if f, ok := parsePlainLine(begin); ok && whole {
			more = each(f)
			continue
		}
		rest := &lineReader{in: in, ended: whole}
		found := FileVisitor{File: func(f sheaf.File) error { more = each(f); return errSkipLine }}
		if err := decodeLine(io.MultiReader(bytes.NewReader(bytes.Clone(begin)), rest), func(string) bool { return true },
			found); err != nil {
			return err
		}
		if err := rest.skip(); err != nil {
			return fmt.Errorf("read the merged manifest: %w", err)
		}
	}
	return nil
}

// parsePlainLine reads the line of a regular file whose names need no escapes, twenty times as fast as a JSON decoder.
func parsePlainLine(line []byte) (sheaf.File, bool) {
	rest, ok := bytes.CutPrefix(line, []byte(`{"output":"`))
	output, rest, _ := bytes.Cut(rest, []byte(`"`))
	rest, named := bytes.CutPrefix(rest, []byte(`,"path":"`))
	path, rest, _ := bytes.Cut(rest, []byte(`"`))
	rest, sized := bytes.CutPrefix(rest, []byte(`,"size":`))
	digits, rest, _ := bytes.Cut(rest, []byte(`,`))
	size, err := strconv.ParseInt(string(digits), 10, 64)
	if !ok || !named || !sized || err != nil || bytes.IndexByte(line[:len(line)-len(rest)], '\\') >= 0 ||
		bytes.Contains(rest, []byte(`,"link`)) {
		return sheaf.File{}, false
	}
	return sheaf.File{Output: string(output), Path: string(path), Size: size}, true
}

package output

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
)

// CopyOutputs copies the lines of some outputs from a merged manifest, which it reads to its end. It never holds a whole line: that of a
// joined file may have a million parts.
func CopyOutputs(to io.Writer, manifest io.Reader, outputs ...string) error {
	var heads [][]byte
	for _, name := range outputs {
		quoted, err := json.Marshal(name)
		if err != nil {
			return err
		}
		heads = append(heads, fmt.Appendf(nil, `{"output":%s,`, quoted))
	}
	in, out := bufio.NewReaderSize(manifest, 64<<10), bufio.NewWriterSize(to, 64<<10)
	for isWanted, continues := false, false; ; {
		piece, err := in.ReadSlice('\n')
		if !continues {
			isWanted = slices.ContainsFunc(heads, func(head []byte) bool { return bytes.HasPrefix(piece, head) })
		}
		continues = errors.Is(err, bufio.ErrBufferFull)
		if isWanted {
			if _, err := out.Write(piece); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return out.Flush()
		}
		if err != nil && !continues {
			return err
		}
	}
}

package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// Header describes the lines at the beginning of a file that a program needs to read any piece of it.
type Header struct {
	Lines int
	Bytes int64 // of the lines before the column names

	// DoubtfulNames is the line that was taken for the names of a table's columns, if it may also be a record.
	DoubtfulNames string
}

// DetectHeader returns the header of a file with this kind of records. That of a table ends with the names of its columns, which
// the line "sep=;" of Excel, comments and blank lines may precede. That of VCF and SAM is their marked lines.
func DetectHeader(ctx context.Context, s Source, kind string) (header Header, err error) {
	if kind != sheaf.RecordsCSV && kind != sheaf.RecordsLines {
		return Header{}, nil
	}
	err = s.file().read(ctx, func(text io.Reader, _ *decompress.Reader, _ string) error {
		in := bufio.NewReaderSize(io.LimitReader(text, MaxHeader+nearCut), nearCut)
		prefix, _ := in.Peek(nearCut) // reading reports the error again
		end := dialect.LineEnd(prefix)
		if bytes.HasPrefix(prefix, []byte(byteOrderMark)) {
			prefix = prefix[len(byteOrderMark):]
			_, _ = in.Discard(len(byteOrderMark)) // they are buffered
		}
		var err error
		if mark := headerMark(s.Name, prefix); mark != "" {
			var lines []string
			lines, err = readLeading(in, end, func(line []byte) bool { return bytes.HasPrefix(line, []byte(mark)) })
			header = Header{Lines: len(lines), Bytes: totalLength(lines)}
		} else if kind == sheaf.RecordsCSV {
			header, err = readTableHeader(in, decompress.TrimSuffix(s.Name), end)
		}
		return err
	})
	return header, err
}

// readLeading reads the lines whose beginnings match, with their line ends.
func readLeading(in *bufio.Reader, end byte, matches func(beginning []byte) bool) (lines []string, err error) {
	const beginningBytes = 256
	for {
		beginning, _ := in.Peek(beginningBytes) // reading reports the error again
		if len(beginning) == 0 {
			return lines, nil
		}
		if i := bytes.IndexByte(beginning, end); i >= 0 {
			beginning = beginning[:i+1]
		}
		if !matches(beginning) {
			return lines, nil
		}
		line, err := in.ReadString(end)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		lines = append(lines, line)
	}
}

func totalLength(lines []string) (length int64) {
	for _, line := range lines {
		length += int64(len(line))
	}
	return length
}

func readTableHeader(in *bufio.Reader, name string, end byte) (Header, error) {
	leading, err := readLeading(in, end, dialect.MayPrecedeNames)
	if err != nil {
		return Header{}, err
	}
	body, _ := in.Peek(nearCut) // cutting reports the error
	head := dialect.ReadHead(name, append([]byte(strings.Join(leading, "")), body...))
	header := Header{Lines: len(head.Preamble) + 1, Bytes: totalLength(head.Preamble)}
	if !dialect.IsHeader(head.Names, head.Record) {
		header.DoubtfulNames = head.Names
	}
	return header, nil
}

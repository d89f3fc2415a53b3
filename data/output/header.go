package output

import (
	"bytes"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxHeader is the longest header of a file, in bytes. Each line of a manifest has its file's header, and manifests are
// sent in pieces of whole lines.
const MaxHeader = 64 << 10

// Header returns the first lines of a file, or all of it if it has no more. begin is the beginning of the file: all of
// it or at least MaxHeader bytes. The result is "" if the header is longer than that.
//
// In a table, line ends within quotes do not count.
func Header(begin []byte, size int64, lines int, name string) string {
	begin = begin[:min(len(begin), MaxHeader)]
	end, whole := plainHeader(begin, lines), int64(len(begin)) == size
	if end < 0 {
		e := dialect.DetectEncoding(begin)
		text := e.ASCII(begin[e.Mark:])
		if dialect.IsTable(name) {
			end = endOfRecords(text, whole, lines, name)
		} else {
			end = endOfLines(text, lines)
		}
		if end >= 0 {
			end = e.Mark + end*e.Width
		}
	}
	switch {
	case end >= 0:
		return string(begin[:end])
	case whole:
		return string(begin)
	}
	return ""
}

// plainHeader returns the length of a header that needs no detection, or -1.
func plainHeader(begin []byte, lines int) int {
	if bytes.HasPrefix(begin, []byte("\xff\xfe")) || bytes.HasPrefix(begin, []byte("\xfe\xff")) { // UTF-16
		return -1
	}
	return dialect.PlainLines(begin, lines)
}

// Headed cuts f.Header to its first lines, and reports whether they are certain to be the file's header. If not, it is
// unchanged: the file may come from a job with another header, or from a node that knew fewer dialects.
func Headed(f *sheaf.File, lines int) bool {
	if f.Link != "" || f.Size == 0 {
		f.Header = ""
		return true
	}
	if end := plainHeader([]byte(f.Header), lines); end >= 0 {
		f.Header = f.Header[:end]
		return true
	}
	return false
}

// EndSize is how many of a file's last bytes tell whether its last line ends: one unit of UTF-32.
const EndSize = 4

// Unended reports whether the last line of a file with this header has no line end. end has the file's last bytes.
func Unended(header string, end []byte) bool {
	e, lineEnd := Layout(header)
	return len(end) < e.Width || e.Unit(end[len(end)-e.Width:]) != rune(lineEnd)
}

// Layout returns the encoding and the line end of a file with this header.
func Layout(header string) (e dialect.Encoding, lineEnd byte) {
	e = dialect.DetectEncoding([]byte(header))
	if bytes.HasSuffix(e.ASCII([]byte(header)), []byte("\r")) {
		return e, '\r'
	}
	return e, '\n'
}

func endOfLines(text []byte, lines int) int {
	end, lineEnd := 0, dialect.LineEnd(text)
	for range lines {
		i := bytes.IndexByte(text[end:], lineEnd)
		if i < 0 {
			return -1
		}
		end += i + 1
	}
	return end
}

// endOfRecords returns the length of a table's first records, or -1.
func endOfRecords(text []byte, whole bool, records int, name string) int {
	s := dialect.NewScanner(dialect.DetectBeginning(name, text, whole).Dialect)
	end := len(text) - len(bytes.TrimPrefix(text, []byte(dialect.ByteOrderMark)))
	for range records {
		n, ended := s.Scan(text[end:])
		if s.InQuotes() { // a quote that never ends is text
			return endOfLines(text, records)
		}
		if end += n; !ended {
			return -1
		}
	}
	return end
}

package output

import (
	"bytes"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxHeader is the longest header of a file, in bytes. Each line of a manifest has its file's header, and manifests are
// sent in pieces of whole lines.
const MaxHeader = 64 << 10

// Header returns the first lines of a file, or the whole file if it has no more. prefix is the whole file, or at least its first
// MaxHeader bytes. The result is "" if the header is longer than that.
//
// In a table, line ends within quotes do not count.
func Header(prefix []byte, size int64, lines int, name string) string {
	prefix = prefix[:min(len(prefix), MaxHeader)]
	end, complete := plainHeader(prefix, lines), int64(len(prefix)) == size
	if end < 0 {
		e := dialect.DetectEncoding(prefix)
		data := e.ASCII(prefix[e.Mark:])
		if dialect.IsTable(name) {
			end = endOfRecords(data, complete, lines, name)
		} else {
			end = endOfLines(data, lines)
		}
		if end >= 0 {
			end = e.Mark + end*e.Width
		}
	}
	switch {
	case end >= 0:
		return string(prefix[:end])
	case complete:
		return string(prefix)
	}
	return ""
}

// parquetPrefix is the number of bytes that identify a Parquet file.
const parquetPrefix = 5

// parquetHeader returns the bytes that identify a Parquet file, or "" for another file. Manifests always have them as the file's
// header, so that a merge by concat can reject the file without reading it.
func parquetHeader(prefix []byte) string {
	if bytes.HasPrefix(prefix, []byte("PAR1")) && dialect.BinaryFormat(prefix) == dialect.Parquet {
		return string(prefix)
	}
	return ""
}

// plainHeader returns the length of a header that needs no detection, or -1.
func plainHeader(prefix []byte, lines int) int {
	if bytes.HasPrefix(prefix, []byte("\xff\xfe")) || bytes.HasPrefix(prefix, []byte("\xfe\xff")) { // UTF-16
		return -1
	}
	return dialect.PlainLines(prefix, lines)
}

// TrimHeader trims f.Header to its first lines, and reports whether they are certain to be the file's header. If not, it is
// unchanged: the file may come from a job with another header, or from a node that supported fewer dialects.
func TrimHeader(f *sheaf.File, lines int) bool {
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

// TailSize is the number of trailing bytes that show whether a file's last line is terminated: one unit of UTF-16.
const TailSize = 2

// LacksNewline reports whether the last line of a file with this header is unterminated. tail has the file's last bytes.
func LacksNewline(header string, end []byte) bool {
	e, lineEnd := Layout(header)
	return len(end) < e.Width || e.ASCII(end[len(end)-e.Width:])[0] != lineEnd
}

// Layout returns the encoding and the line end of a file with this header.
func Layout(header string) (e dialect.Encoding, lineEnd byte) {
	e = dialect.DetectEncoding([]byte(header))
	if bytes.HasSuffix(e.ASCII([]byte(header)), []byte("\r")) {
		return e, '\r'
	}
	return e, '\n'
}

func endOfLines(data []byte, lines int) int {
	end, lineEnd := 0, dialect.LineEnd(data)
	for range lines {
		i := bytes.IndexByte(data[end:], lineEnd)
		if i < 0 {
			return -1
		}
		end += i + 1
	}
	return end
}

// endOfRecords returns the length of a table's first records, or -1.
func endOfRecords(data []byte, complete bool, records int, name string) int {
	s := dialect.NewScanner(dialect.DetectPrefix(name, data, complete).Dialect)
	end := len(data) - len(bytes.TrimPrefix(data, []byte(dialect.ByteOrderMark)))
	for range records {
		n, ended := s.Scan(data[end:])
		if s.InQuotes() { // an unterminated quote is literal
			return endOfLines(data, records)
		}
		end += n
		if !ended {
			return -1
		}
	}
	return end
}

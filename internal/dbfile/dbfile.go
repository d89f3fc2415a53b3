// Package dbfile recognizes the files of SQLite and DuckDB by their first bytes. [sheaf.JournalOf] only knows their names, which other
// files may have too.
package dbfile

import (
	"bytes"
	"errors"
	"io"
	"strings"
)

const (
	sqliteMagic = "SQLite format 3\x00"
	// duckDBMagic follows a checksum.
	duckDBMagic, duckDBOffset = "DUCK", 8
	// journalMagicBytes begin a journal. SQLite zeroes them to mark one as finished.
	journalMagicBytes = 4
)

// IsDatabase reports whether a content begins with the header of a database.
func IsDatabase(content io.Reader) (bool, error) {
	head, err := readHead(content, len(sqliteMagic))
	return string(head) == sqliteMagic || bytes.HasPrefix(head[min(duckDBOffset, len(head)):], []byte(duckDBMagic)), err
}

// HasData reports whether a journal may have changes that its database lacks, or needs for a rollback.
func HasData(name string, content io.Reader) (bool, error) {
	if IsIndex(name) {
		return false, nil
	}
	head, err := readHead(content, journalMagicBytes)
	return len(head) > 0 && !bytes.Equal(head, make([]byte, journalMagicBytes)), err
}

// IndexSuffix ends the name of the index of SQLite's log. It exists while the database is open, and can be built again.
const IndexSuffix = "-shm"

// IsIndex reports whether a journal is such an index.
func IsIndex(name string) bool { return strings.HasSuffix(name, IndexSuffix) }

func readHead(content io.Reader, size int) ([]byte, error) {
	head := make([]byte, size)
	n, err := io.ReadFull(content, head)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return head[:n], err
}

// Package records finds the offsets at which a table or log can be cut between two records.
//
// Each piece begins with the file's header and takes as many whole records as fit into [Rule.MaxBytes]; a longer
// record is a piece of its own. The cuts depend only on the bytes before them, so a file that grows keeps its pieces,
// except the last.
//
// [Cut] reads a whole file and passes it to a [Cutter]. [Near] reads a file of lines only near its cuts, and finds the
// same pieces. A compressed file can be cut only where a gzip member or zstd frame begins: otherwise each piece would
// decompress everything before it.
package records

import (
	"bytes"
	"encoding/json"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// DefaultMaxBytes is the size of pieces if the job does not set one.
	DefaultMaxBytes = 64 << 20
	// MaxRecord is the longest record in bytes. A longer one is probably an error: an open quote, or no text file.
	MaxRecord = 256 << 20
	// MaxHeader is the longest header in bytes: every piece contains it.
	MaxHeader = 16 << 20
)

// Rule describes how to cut files.
type Rule struct {
	Kind      string // a value of sheaf.Split.Records
	Header    int    // number of records that each piece begins with
	MaxBytes  int64  // of a piece with its header
	Digests   bool   // compute the digests of the pieces
	MaxPieces int    // of a file; 0 is unlimited

	NoHeader bool // a Header of 0 is stated

	dialect.Settings // for CSV

	// detected is the dialect of a file that is irregular: see [Cut]. Of other kinds than CSV it has only the line end.
	detected *dialect.Dialect
}

// capacity returns how many bytes of records fit after a header.
func (r *Rule) capacity(header int64) (int64, error) {
	if header < r.MaxBytes {
		return r.MaxBytes - header, nil
	}
	return 0, sheaf.Invalid.Errorf("its header of %d bytes leaves no space for records", header).WithField("split.max_bytes").
		WithLimitf("%d bytes for each piece", r.MaxBytes).WithRemedy(sheaf.RemedyFitHeader, "")
}

func (r *Rule) longHeader() error {
	return sheaf.Invalid.Errorf("the first %d lines are too long for a header", r.Header).WithField("split.header").
		WithLimitf("%d MiB", MaxHeader>>20).WithRemedy(sheaf.RemedyCountHeader, "")
}

// longRecord returns the error for a record that begins at a position such as "line 7".
func (r *Rule) longRecord(position string) error {
	err := sheaf.Invalid.New("the record at "+position+" is too long").WithField("split.records").WithLimitf("%d MiB", MaxRecord>>20)
	if r.Kind == sheaf.RecordsCSV {
		return err.WithRemedy(sheaf.RemedyCloseQuote, "")
	}
	return err.WithHint("exclude files that are not text with the glob")
}

// checkPrefix returns an error if a file begins like one whose newlines do not end records.
func checkPrefix(b []byte) error {
	unreadable := func(format string) *sheaf.Error {
		return sheaf.Invalid.New("it is " + format + ", which cannot be cut between records").WithField("split.records")
	}
	switch format := dialect.BinaryFormat(b); format {
	case "":
	case dialect.Parquet:
		return unreadable(format).WithRemedy(sheaf.RemedyCutParquet, "")
	default:
		return unreadable(format).WithRemedy(sheaf.RemedyReadWhole, "")
	}
	if dialect.BeginsWithNUL(b) {
		return unreadable(dialect.WideText).WithHint("convert it to UTF-8 with iconv")
	}
	if e := dialect.DetectEncoding(b); e.Width > 1 {
		return unreadable(e.String()+" text").WithHintf("convert it with iconv -f %s -t UTF-8", e)
	}
	return nil
}

// checkLine checks the line that ends at the end of b, if it begins in b: one of JSON Lines is a whole value.
func (r *Rule) checkLine(b []byte, end int64) error {
	if r.Kind != sheaf.RecordsJSONL || len(b) == 0 {
		return nil
	}
	from := bytes.LastIndexByte(b[:len(b)-1], '\n')
	if from < 0 {
		return nil
	}
	return r.checkRecord(b[from+1:], end)
}

// checkRecord checks a whole line, which ends at byte end of its file.
func (r *Rule) checkRecord(line []byte, end int64) error {
	line = bytes.TrimSpace(line)
	if r.Kind != sheaf.RecordsJSONL || len(line) == 0 || json.Valid(line) {
		return nil
	}
	return sheaf.Invalid.Errorf("the line that ends at byte %d is not a JSON value", end).WithField("split.records").
		WithRemedy(sheaf.RemedyOneValue, "")
}

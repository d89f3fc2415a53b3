package records

import (
	"bytes"
	"context"
	"io"
	"path"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var kindsBySuffix = map[string]string{
	".csv": sheaf.RecordsCSV, ".tsv": sheaf.RecordsCSV, ".jsonl": sheaf.RecordsJSONL, ".ndjson": sheaf.RecordsJSONL,
	".json":  sheaf.RecordsJSONL, // so that a document of several lines is rejected
	".fasta": sheaf.RecordsFASTA, ".fa": sheaf.RecordsFASTA, ".fna": sheaf.RecordsFASTA, ".faa": sheaf.RecordsFASTA,
	".ffn": sheaf.RecordsFASTA, ".fastq": sheaf.RecordsFASTQ, ".fq": sheaf.RecordsFASTQ, ".parquet": sheaf.RecordsParquet,
}

// The beginnings of sequence files. The letters are those of nucleotides and proteins, in one case: prose after a quotation is no match.
var (
	preamble    = lazy.Regexp(`^([ \t\r]*\n|[#;].*\n)*`) // blank lines and comments
	fastaPrefix = lazy.Regexp(`^>.*\n(;.*\n)*([A-Z*-]+|[ACGTUNacgtun-]+)\r?(\n|$)`)
	fastqPrefix = lazy.Regexp(`^@.*\n([A-Z.=acgtun]+\r?\n)*[A-Z.=acgtun]+\r?(\n\+|$)`)
)

// KindByName returns the kind of records that a file's name implies, or "".
func KindByName(name string) string {
	return kindsBySuffix[strings.ToLower(path.Ext(decompress.TrimSuffix(name)))]
}

// DetectKind returns the kind of a file's records: by its name, or else by its first bytes.
func DetectKind(ctx context.Context, s Source) (string, error) {
	if kind := KindByName(s.Name); kind != "" {
		return kind, nil
	}
	var prefix []byte
	err := s.file().read(ctx, func(text io.Reader, _ *decompress.Reader, _ string) (err error) {
		prefix, err = io.ReadAll(io.LimitReader(text, nearCut))
		return err
	})
	prefix = bytes.TrimPrefix(prefix, []byte(byteOrderMark))
	switch text := prefix[len(preamble().Find(prefix)):]; {
	case fastaPrefix.Match(text):
		return sheaf.RecordsFASTA, err
	case fastqPrefix.Match(text):
		return sheaf.RecordsFASTQ, err
	case dialect.HasSeparatorLine(prefix):
		return sheaf.RecordsCSV, err
	case dialect.BinaryFormat(prefix) == dialect.Parquet:
		return sheaf.RecordsParquet, err
	}
	return sheaf.RecordsLines, err
}

// Compression returns the compression of a file, or "". inBlocks means that bgzip or pzstd wrote it, so that it can be cut.
func (s Source) Compression() (compression string, inBlocks bool) {
	var b [formatBytes]byte
	n, _ := s.ReadAt(b[:], 0) // an unreadable file fails later
	compression = decompress.Detect(b[:n])
	return compression, compression == sheaf.Gzip && b[3]&4 != 0 && string(b[12:14]) == "BC" || compression == sheaf.Zstd && b[0] == 0x50
}

// Decompress writes the content of a file.
func (s Source) Decompress(ctx context.Context, w io.Writer) error {
	return s.file().read(ctx, func(text io.Reader, _ *decompress.Reader, _ string) error {
		_, err := io.Copy(w, text)
		return err
	})
}

package records

import (
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// formatBytes is how much of a file identifies a binary format.
const formatBytes = 16

// formatsBySuffix has the formats that are easily matched together with text files.
var formatsBySuffix = map[string]string{
	".xz": "compressed by xz", ".lzma": "compressed by lzma", ".bz2": "compressed by bzip2", ".lz4": "compressed by lz4",
	".lz": "compressed by lzip", ".lzo": "compressed by lzop", ".br": "compressed by brotli", ".z": "compressed by compress",
	".sz": "compressed by snappy", ".snappy": "compressed by snappy", ".zip": "a zip archive", ".7z": "a 7-Zip archive",
	".rar": "a RAR archive", ".tgz": "a tar archive", ".xlsx": "a spreadsheet", ".parquet": dialect.Parquet,
}

// FormatByName describes a file that is not text by its name, as in "compressed by xz". It returns "" for others.
func FormatByName(name string) string { return formatsBySuffix[strings.ToLower(path.Ext(name))] }

// FormatByContent is like [FormatByName], but reads the file's first bytes.
func FormatByContent(file io.ReaderAt) string {
	var prefix [formatBytes]byte
	n, _ := file.ReadAt(prefix[:], 0) // an unreadable file fails later
	return dialect.BinaryFormat(prefix[:n])
}

// Report collects the warnings about many files: one of each kind, with a count and an example.
type Report struct {
	dialectWarnings []string // about the first file that has any
	ambiguousFiles  int      // how many files have any

	binaryFiles   int
	binaryExample string

	coarseFiles             int // files that cannot be cut as the job wants
	firstCoarse, lastCoarse string
	largest, wanted         int64
	rowGroups               bool // they are Parquet files
}

// NoteDialect adds the warnings of [Find].
func (r *Report) NoteDialect(name string, warnings []string) {
	if len(warnings) == 0 {
		return
	}
	r.ambiguousFiles++
	if r.ambiguousFiles == 1 {
		for _, w := range warnings {
			r.dialectWarnings = append(r.dialectWarnings, fmt.Sprintf("%q: %s", name, strings.ReplaceAll(w, "\n", "; ")))
		}
	}
}

// NoteBinary adds a file that tasks get as it is. format is "" for text.
func (r *Report) NoteBinary(name, format string) {
	if format == "" {
		return
	}
	r.binaryFiles++
	if r.binaryFiles == 1 {
		r.binaryExample = fmt.Sprintf("%q is %s", name, format)
	}
}

// NotePiece adds a piece of a file.
func (r *Report) NotePiece(name string, p *sheaf.Piece, maxBytes int64) {
	if p.Compression == "" && !p.IsParquet() || p.Size() <= 2*maxBytes {
		return
	}
	if name != r.lastCoarse {
		r.coarseFiles++
		if r.coarseFiles == 1 {
			r.firstCoarse = name
		}
	}
	r.lastCoarse, r.largest, r.wanted, r.rowGroups = name, max(r.largest, p.Size()), maxBytes, p.IsParquet()
}

// Warnings returns the warnings.
func (r *Report) Warnings() []string {
	w := slices.Clone(r.dialectWarnings)
	if r.ambiguousFiles > 1 {
		w = append(w, fmt.Sprintf("the dialect of %d files is in doubt; only the first is named", r.ambiguousFiles))
	}
	if r.binaryFiles > 0 {
		w = append(w, fmt.Sprintf("tasks get %s as raw bytes, not as records: %s; "+
			"convert to text, plain or as .gz or .zst, or exclude such files with the glob", countFiles(r.binaryFiles, "binary"),
			r.binaryExample))
	}
	largest, wanted := humanize.IBytes(uint64(r.largest)), humanize.IBytes(uint64(r.wanted))
	switch {
	case r.rowGroups:
		w = append(w, fmt.Sprintf("%s such as %q can be cut only between row groups, so the largest piece has %s; "+
			"write smaller row groups for pieces of %s", countFiles(r.coarseFiles, "Parquet"), r.firstCoarse, largest, wanted))
	case r.coarseFiles > 0:
		w = append(w, fmt.Sprintf("%s such as %q can be cut only where a gzip member or zstd frame begins, so the largest piece has %s; "+
			"compress with bgzip or pzstd for pieces of %s", countFiles(r.coarseFiles, "compressed"), r.firstCoarse, largest, wanted))
	}
	return w
}

func countFiles(n int, kind string) string {
	if n == 1 {
		return "1 " + kind + " file"
	}
	return fmt.Sprintf("%d %s files", n, kind)
}

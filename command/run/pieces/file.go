package pieces

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// spoolBuffer is the size of the reads from a stream.
const spoolBuffer = 1 << 20

// file is a file or stream that is cut.
type file struct {
	name   string
	path   string      // absolute, because the threads that start tasks have their own working directory
	item   int         // its index in the list of files; -1 for stdin
	info   os.FileInfo // of the file when it was first opened
	spool  *os.File    // the content, if it is a stream or was decompressed as a whole
	digest string      // identifies the content: a hash of a stream, or the size and time of a file

	size       int64 // of the file or its spool
	compressed bool
	kind       string
	header     records.Header
	mayBeTable bool // its kind is unknown, and it begins like a table
	hasNames   bool // that table has a header

	headerLines [][]byte // with their ends, if several pieces have them

	pieces   []sheaf.Piece
	warnings []string
}

// createTemp returns a file without a name, so that nothing is left of it after a kill.
func createTemp() (*os.File, error) {
	f, err := tempfile.Create("")
	if err != nil {
		return nil, tempError(err)
	}
	return f, nil
}

func tempError(err error) error {
	return sheaf.Unavailable.Errorf("write a temporary file: %v", err).WithHint("set TMPDIR to a directory with enough free space")
}

// tempWriter marks the errors of writing to a temporary file.
type tempWriter struct{ file *os.File }

func (w tempWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	if err != nil {
		err = tempError(err)
	}
	return n, err
}

// spoolStream copies a stream to a temporary file. If ctx ends, a read may be left waiting until the process exits.
func (f *file) spoolStream(ctx context.Context, in io.Reader) (err error) {
	if f.spool, err = createTemp(); err != nil {
		return err
	}
	var size int64
	hash, done := xxh3.New(), make(chan error, 1)
	to := io.MultiWriter(tempWriter{f.spool}, hash)
	go func() {
		var err error
		size, err = io.CopyBuffer(to, struct{ io.Reader }{in}, make([]byte, spoolBuffer))
		done <- err
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-done:
		f.size, f.digest = size, fmt.Sprintf("%x", hash.Sum128().Bytes())
		return err
	}
}

// open opens the content. It fails if the file has changed since it was first opened.
func (f *file) open() (*os.File, error) {
	if f.spool != nil {
		return f.spool, nil
	}
	in, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	if err := f.checkUnchanged(in); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return in, nil
}

func (f *file) checkUnchanged(in *os.File) error {
	now, err := in.Stat()
	if err == nil && (now.Size() != f.info.Size() || !now.ModTime().Equal(f.info.ModTime())) {
		return sheaf.Conflict.Errorf("%q changed while its pieces were read", f.name).
			WithHint("run the command on a file that does not change, or pipe the file into it")
	}
	return err
}

// release closes what open returned. It fails if the file has changed.
func (f *file) release(in *os.File) error {
	if in == f.spool {
		return nil
	}
	return errors.Join(f.checkUnchanged(in), in.Close())
}

func (f *file) source(in *os.File) records.Source {
	return records.Source{Name: f.name, Size: f.size, ReaderAt: in,
		Range: func(from, to int64) io.ReadCloser { return io.NopCloser(io.NewSectionReader(in, from, to-from)) }}
}

// stat records the size and time of a file. It spools a file that can be read only once, such as the pipe of <(…).
func (f *file) stat(ctx context.Context) (err error) {
	if f.info, err = netfs.Stat(f.name); err != nil {
		return err
	}
	f.path = f.name
	if !filepath.IsAbs(f.name) {
		dir, err := os.Getwd()
		if err != nil {
			return err
		}
		f.path = dir + string(filepath.Separator) + f.name // not cleaned: .. may follow a link
	}
	if f.info.IsDir() {
		return sheaf.Invalid.New("it is a directory").WithHint("match only files; 'DIR/**' matches those in a directory")
	}
	f.digest = sheaf.StatIdentity(f.info.Size(), stamp.Contents().Observe(f.name, f.info, deps.View{}).ModTime().UnixNano())
	f.size = f.info.Size()
	if f.info.Mode().IsRegular() && f.size > 0 { // files in /proc have content, but no size
		return nil
	}
	in, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // only read
	if f.info.Mode().IsRegular() {
		n, _ := in.Read(make([]byte, 1))
		if n == 0 { // an empty file needs no spool
			return nil
		}
		return f.spoolStream(ctx, io.NewSectionReader(in, 0, 1<<62))
	}
	return f.spoolStream(ctx, in)
}

// inspect detects the format of a file, and decompresses it if that is needed to cut it. files is the number of files in the set.
func (f *file) inspect(ctx context.Context, o *Options, files int) error {
	if f.spool == nil {
		if err := f.stat(ctx); err != nil {
			return err
		}
	}
	in, err := f.open()
	if err != nil {
		return err
	}
	defer func() {
		// This also closes the spool of a compressed stream, once the decompressed content has replaced it.
		if in != f.spool {
			_ = in.Close() // only read
		}
	}()
	src := f.source(in)
	if err := f.detectFormat(ctx, o, src); err != nil {
		return err
	}
	compression, inBlocks := src.Compression()
	f.compressed = compression != ""
	// A file that is not compressed in blocks is one piece. That is fine if there are enough other files to keep all tasks busy.
	enoughFiles := files > 1 && files >= o.Tasks
	if !f.compressed || inBlocks || enoughFiles {
		return nil
	}
	return f.decompress(ctx, src)
}

// detectFormat sets the kind of the records and the header, as far as the options leave them open.
func (f *file) detectFormat(ctx context.Context, o *Options, src records.Source) (err error) {
	f.kind = o.Kind
	if f.kind == "" {
		if err := f.detectKind(ctx, src); err != nil {
			return err
		}
	}
	if o.Header != nil {
		f.header.Lines = *o.Header
	} else if f.header, err = records.DetectHeader(ctx, src, f.kind); err != nil {
		return err
	}
	return f.checkOptions(o)
}

func (f *file) detectKind(ctx context.Context, src records.Source) (err error) {
	f.kind, err = records.DetectKind(ctx, src)
	if err != nil || f.kind != sheaf.RecordsLines {
		return err
	}
	var head headWriter
	_ = src.Decompress(ctx, &head) // it fails when the head is full; other errors recur when the file is cut
	lines := strings.SplitN(string(head), "\n", 3)
	f.mayBeTable = looksLikeTable(head)
	f.hasNames = f.mayBeTable && len(lines) > 1 && dialect.IsHeader(lines[0], lines[1])
	return rejectBinary(head)
}

// decompress replaces the content of the file by a spool with its decompressed content.
func (f *file) decompress(ctx context.Context, src records.Source) error {
	content, err := createTemp()
	if err != nil {
		return err
	}
	f.spool, f.compressed = content, false
	if err := src.Decompress(ctx, tempWriter{content}); err != nil {
		return err
	}
	f.size, err = content.Seek(0, io.SeekCurrent)
	return err
}

// checkOptions rejects the options that do not suit the kind of records.
func (f *file) checkOptions(o *Options) error {
	headerless := []string{sheaf.RecordsParquet, sheaf.RecordsFASTA, sheaf.RecordsFASTQ}
	switch {
	case f.kind == sheaf.RecordsParquet && o.Pipe:
		return sheaf.Invalid.New("a Parquet file cannot be read from stdin, because readers begin at its end").
			WithHint("replace -pipe by -records parquet, and write {} for the piece")
	case f.header.Lines > 0 && slices.Contains(headerless, f.kind):
		return sheaf.Invalid.Errorf("-header is set, but %s has no header lines", f.kind).WithHint("leave it out")
	case f.kind != sheaf.RecordsCSV && (o.Separator != "" || o.Quotes != ""):
		return sheaf.Invalid.Errorf("-separator and -quotes are for CSV, but its records are %s", f.kind).WithHint("add -records csv")
	}
	return nil
}

// find finds the pieces of a file. An empty file has none.
func (f *file) find(ctx context.Context, o *Options, maxBytes int64) (err error) {
	if f.size == 0 && f.kind != sheaf.RecordsParquet {
		return nil
	}
	in, err := f.open()
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(f.release(in), err) }()
	src := f.source(in)
	if !f.compressed {
		stem, ext := records.PieceName(f.name) // a name with .gz would prevent seeking
		src.Name = stem + ext
	}
	rule := records.Rule{Kind: f.kind, Header: f.header.Lines, MaxBytes: maxBytes, MaxPieces: maxPieces, Settings: o.Settings}
	found, warnings, err := records.Find(ctx, src, rule)
	if err == nil && found.Count > 1 {
		err = records.CheckTitle(ctx, src, rule)
	}
	if err != nil {
		return err
	}
	f.warnings = warnings
	return found.Each(func(p *sheaf.Piece) error {
		f.pieces = append(f.pieces, *p)
		return nil
	})
}

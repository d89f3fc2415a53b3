// Package pieces cuts the files of `agent run`, or its stdin, between records. The pieces become ordinary items, so {out}, -resume and
// the summary treat them as they treat files. A piece of a plain file on a task's stdin is never copied; others are written to a
// temporary file for as long as their task runs.
package pieces

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// piecesPerTask is how many pieces the default size gives each task that runs at a time, so that all end at about the same time.
	piecesPerTask = 4
	// minDefaultBytes is the smallest default size of a piece, so that a few lines stay together.
	minDefaultBytes = 4 << 10
	// minTableBytes replaces minDefaultBytes for a file with a header, which each piece repeats.
	minTableBytes = 64 << 10
	// compressionRatio estimates the content of a compressed file for the default size. It is typical of sequences and tables.
	compressionRatio = 4
	// cutConcurrency is how many files are read concurrently to find their records.
	cutConcurrency = 8
	// maxPieces bounds the memory of the list to some 500 MB.
	maxPieces = 1_000_000
	// maxEarlierPieces is how many pieces the size of an earlier run may give. More mean that the input has outgrown it.
	maxEarlierPieces = 10_000
)

// Options describe how to cut.
type Options struct {
	Pipe     bool   // tasks read their piece from stdin; otherwise {} is a file
	Shared   bool   // tasks run on other machines, so all pieces have files, which are in the working directory
	Kind     string // of the records; "" detects it for each file
	MaxBytes int64  // 0 chooses a size that keeps all tasks busy
	Header   *int   // lines that each piece begins with; nil detects them
	dialect.Settings
	Tasks int       // how many run at a time
	Stdin io.Reader // cut if the list has no files

	EarlierBytes int64 // the size of the pieces of the run that this one continues, or 0

	OnTemp func(*outdir.Dir) // if set, it is called with the temporary directory of shared pieces
}

// Set holds the pieces of a run. Its methods may be called concurrently for different items.
type Set struct {
	Warnings []string
	MaxBytes int64 // the size at which the files were cut

	options Options
	list    *items.List
	files   []*file
	pieces  []*sheaf.Piece // by item
	temp    *outdir.Dir    // contains dir; if the run is killed, the next one removes it
	dir     string         // has the files that {} stands for; "" with Pipe
}

// Cut replaces the files of a list by their pieces. The caller must close the set.
func Cut(ctx context.Context, list *items.List, o Options) (*Set, error) {
	s := &Set{options: o, list: list}
	if err := s.cut(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.readHeaders(ctx)
	return s, nil
}

func (s *Set) cut(ctx context.Context) error {
	if err := s.addFiles(ctx); err != nil {
		return err
	}
	maxBytes := cmp.Or(s.options.MaxBytes, s.defaultSize())
	s.MaxBytes = maxBytes
	if err := s.eachFile(ctx, func(ctx context.Context, f *file) error { return f.find(ctx, &s.options, maxBytes) }); err != nil {
		return err
	}
	if s.options.Shared {
		s.temp = outdir.New(".")
		if err := s.temp.Open(); err != nil {
			return fmt.Errorf("create a directory for the pieces: %w", err)
		}
		if s.options.OnTemp != nil {
			s.options.OnTemp(s.temp)
		}
		s.dir = s.temp.Hidden("pieces")
		return cmp.Or(s.temp.Share(), s.listPieces(maxBytes))
	}
	if !s.options.Pipe {
		if _, err := os.Stat(os.TempDir()); err != nil {
			return tempError(err)
		}
		s.temp = outdir.New(os.TempDir())
		if err := s.temp.Open(); err != nil {
			return tempError(err)
		}
		s.dir = s.temp.Hidden("pieces")
	}
	return s.listPieces(maxBytes)
}

// addFiles inspects the files of the list, or spools stdin.
func (s *Set) addFiles(ctx context.Context) error {
	if s.list.Kind == items.None {
		f := &file{name: "stdin", item: -1}
		s.files = append(s.files, f)
		if err := f.spoolStream(ctx, s.options.Stdin); err != nil {
			return err
		}
	} else {
		for i := range s.list.Len() {
			s.files = append(s.files, &file{name: s.list.Files(i)[0], item: i})
		}
	}
	return s.eachFile(ctx, func(ctx context.Context, f *file) error { return f.inspect(ctx, &s.options, len(s.files)) })
}

func (s *Set) eachFile(ctx context.Context, do func(context.Context, *file) error) error {
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(cutConcurrency)
	for _, f := range s.files {
		g.Go(func() error {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			if err := do(groupCtx, f); err != nil {
				return fmt.Errorf("cut %q: %w", f.name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// defaultSize returns the size of the earlier pieces, or else one that keeps all tasks busy.
func (s *Set) defaultSize() int64 {
	total, smallest := int64(0), int64(minDefaultBytes)
	for _, f := range s.files {
		total += f.size
		if f.compressed {
			total += (compressionRatio - 1) * f.size
		}
		if f.header.Lines > 0 {
			smallest = max(smallest, minTableBytes, 2*f.header.Bytes)
		}
	}
	earlier := s.options.EarlierBytes
	if earlier >= smallest && total/earlier <= maxEarlierPieces {
		return earlier
	}
	size := total / int64(piecesPerTask*max(s.options.Tasks, 1))
	// Pieces end at a record, so they are not quite full. A margin keeps the remainder from becoming one more piece.
	size += size / 64
	return min(max(size, smallest), records.DefaultMaxBytes)
}

// listPieces puts the pieces into the list.
func (s *Set) listPieces(maxBytes int64) error {
	var list []items.Piece
	var pieces []*sheaf.Piece
	var report records.Report
	owners := map[[2]string]string{} // maps the stem and extension of pieces to their file
	for _, f := range s.files {
		stem, ext := records.PieceName(filepath.ToSlash(f.name))
		other, taken := owners[[2]string{stem, ext}]
		if taken && other != f.name {
			return sheaf.Invalid.Errorf("the pieces of %q and %q would have the same names", other, f.name).
				WithHint("leave one of them out")
		}
		owners[[2]string{stem, ext}] = f.name
		report.NoteDialect(f.name, f.warnings)
		stem, ext = records.PieceName(filepath.Base(f.name))
		for n := range f.pieces {
			if len(list) == maxPieces {
				return sheaf.TooLarge.New("there are too many pieces").WithLimitf("%d pieces", maxPieces).WithHint("raise -max-bytes")
			}
			p := &f.pieces[n]
			if s.options.MaxBytes > 0 || p.Size() > records.DefaultMaxBytes {
				report.NotePiece(f.name, p, maxBytes)
			}
			item := items.Piece{File: f.item, Name: fmt.Sprintf("%s.%06d%s", stem, n, ext),
				ID: fmt.Sprintf("%s %d %d %d %t", f.digest, p.Header, p.Offset, p.Length, s.options.Pipe)}
			if s.dir != "" {
				item.Path = filepath.Join(s.dir, strconv.Itoa(len(list)), item.Name)
			}
			item.Before, item.After = s.describe(f, p)
			list = append(list, item)
			pieces = append(pieces, p)
		}
	}
	s.list.SetPieces(list)
	s.pieces, s.Warnings = pieces, report.Warnings()
	return nil
}

// describe returns the text around a command that shows where its piece comes from: a pipe that works when pasted, or else a comment.
func (s *Set) describe(f *file, p *sheaf.Piece) (before, after string) {
	name := phrase.ShellQuote(f.name)
	isPlainFile := f.spool == nil && !f.compressed
	switch {
	case p.IsParquet():
		return "", fmt.Sprintf(" # %d rows from row %d of %q", p.RowGroups.Rows, p.RowGroups.FirstRow, f.name)
	case !s.options.Pipe || !isPlainFile || !isPrintable(f.name):
		return "", fmt.Sprintf(" # %d bytes from byte %d of %q", p.Length, p.Offset, f.name)
	case p.Offset == p.Header:
		return fmt.Sprintf("head -c %d %s | ", p.Size(), name), ""
	}
	before = fmt.Sprintf("tail -c +%d %s | head -c %d", p.Offset+1, name, p.Length)
	if p.Header > 0 {
		before = fmt.Sprintf("{ head -c %d %s; %s; }", p.Header, name, before)
	}
	return before + " | ", ""
}

func isPrintable(s string) bool {
	for _, r := range s {
		if r == '\uFFFD' || !strconv.IsPrint(r) {
			return false
		}
	}
	return true
}

func (s *Set) file(item int) *file { return s.files[max(s.list.Piece(item).File, 0)] }

// OpenStdin returns the stdin of an item's task.
func (s *Set) OpenStdin(ctx context.Context, item int) (localexec.FileRange, error) {
	f, p := s.file(item), s.pieces[item]
	in, err := f.open()
	if err != nil {
		return localexec.FileRange{}, err
	}
	if p.Compression == "" {
		return localexec.FileRange{File: in, Header: p.Header, Offset: p.Offset, Length: p.Length,
			Release: func() error { return f.release(in) }}, nil
	}
	out, err := createTemp()
	if err != nil {
		return localexec.FileRange{}, errors.Join(err, f.release(in))
	}
	if err := errors.Join(records.Write(ctx, tempWriter{out}, f.source(in), p), f.release(in)); err != nil {
		return localexec.FileRange{}, errors.Join(fmt.Errorf("decompress %q: %w", f.name, err), out.Close())
	}
	return localexec.FileRange{File: out, Length: p.Size(), Release: out.Close}, nil
}

// Stage writes the file that {} stands for, before each attempt of an item.
func (s *Set) Stage(ctx context.Context, item int) error {
	path := s.list.Piece(item).Path
	if path == "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil { // the hidden directory above decides who may read it
		return tempError(err)
	}
	out, err := os.Create(path)
	if err != nil {
		return tempError(err)
	}
	return errors.Join(s.Write(ctx, tempWriter{out}, item), out.Close())
}

// Finish removes the file of an item whose task has ended. Whatever else the task wrote there stays, and Close reports it.
func (s *Set) Finish(item int) {
	if path := s.list.Piece(item).Path; path != "" {
		_ = os.Remove(path)               // the task may have removed it
		_ = os.Remove(filepath.Dir(path)) // fails if the task has left files there
	}
}

// Close removes the temporary files. It returns an error if tasks wrote their results next to them. s may be nil.
func (s *Set) Close() error {
	if s == nil {
		return nil
	}
	for _, f := range s.files {
		if f.spool != nil {
			_ = f.spool.Close() // it has no name
		}
	}
	if s.dir == "" {
		return nil
	}
	for item := range s.pieces {
		s.Finish(item)
	}
	err := os.Remove(s.dir)
	if err == nil || errors.Is(err, os.ErrNotExist) {
		return s.temp.Close()
	}
	kept := filepath.Join(os.TempDir(), "sheaf-pieces-"+rand.Text())
	if os.Rename(s.dir, kept) != nil {
		kept = s.dir
	} else {
		_ = s.temp.Close() // if this fails, the next run removes the directory
	}
	return fmt.Errorf("the command wrote files next to its temporary pieces, in %s", kept)
}

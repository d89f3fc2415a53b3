package split

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"path"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// cutConcurrency is how many files are read concurrently to find their records.
	cutConcurrency = 8
	// maxQueuedFiles is how many files may wait for an earlier one to be cut.
	maxQueuedFiles = 1024
	// magicBytes is how much of a file identifies its compression.
	magicBytes = 4
	// maxSmallCuts is the maximum number of cuts to find one by one in pieces below smallPiece bytes. Each reads 64 KiB, so reading the
	// file once is faster.
	maxSmallCuts, smallPiece = 1024, 64 << 10
	// maxBatchPieces bounds the pieces of one partition, which are in memory together, to some 200 MB.
	maxBatchPieces = 1 << 19
)

// listRecords lists the files of a job and cuts the large ones, and the compressed ones, between records.
func listRecords(ctx context.Context, job *sheaf.Job, tree *source.Tree, sink func(*shard.View) error) (shard.Stats, error) {
	ctx, cancel := context.WithCancel(ctx)
	files, s := *job, *job.Split
	p := &recordSplitter{ctx: ctx, tree: tree, sink: sink, batch: max(s.BatchSize, 1), pieceNames: map[uint64]bool{},
		seed: maphash.MakeSeed()}
	p.rule = records.Rule{Kind: s.Records, Header: s.Header, MaxBytes: int64(s.MaxBytes), Digests: job.Reuse}
	p.rule.Separator, p.rule.Quotes, p.rule.MaxPieces = s.Separator, s.Quotes, sheaf.MaxPartitions
	if p.rule.MaxBytes == 0 {
		p.rule.MaxBytes = records.DefaultMaxBytes
	}
	s.Records, s.Header, s.BatchSize, s.MaxBytes, s.Separator, s.Quotes = "", 0, 1, 0, "", ""
	if s.Match == "" {
		s.Match = sheaf.MatchFiles
	}
	files.Split = &s
	stats, err := list(ctx, &files, tree, p.add)
	for err == nil && len(p.queue) > 0 {
		err = p.emitNext()
	}
	if err == nil {
		err = p.flushPartition()
	}
	cancel()
	for _, f := range p.queue {
		<-f.done
		f.close()
	}
	if err != nil {
		return shard.Stats{}, err
	}
	p.stats.Listed, p.stats.Warnings = stats.Listed, append(stats.Warnings, p.warnings()...)
	return p.stats, nil
}

// recordSplitter emits the pieces of files, in the order of the files.
type recordSplitter struct {
	ctx   context.Context
	tree  *source.Tree
	rule  records.Rule
	batch int // pieces or files in a partition
	sink  func(*shard.View) error

	queue   []*queuedFile
	running int // how many of them are being read
	view    shard.View
	stats   shard.Stats

	// pieceNames has a hash for each name that pieces take, without their number. The value is true for a file that is cut.
	pieceNames map[uint64]bool
	seed       maphash.Seed

	dialectWarnings []string // about the first file that has any
	ambiguousFiles  int      // how many files have any

	coarseFiles int // compressed files that cannot be cut as the job wants
	example     string
	largest     int64
}

// queuedFile is a listed file.
type queuedFile struct {
	key      string
	atom     shard.Atom
	needsCut bool
	done     chan struct{} // closed when the file was cut
	in       source.File   // open until its pieces are passed on
	pieces   records.Pieces
	warnings []string
	err      error
}

func (f *queuedFile) close() {
	if f.in != nil {
		_ = f.in.Close() // only read
	}
}

// add takes the next file.
func (p *recordSplitter) add(v *shard.View) error {
	for _, a := range v.Atoms {
		f := &queuedFile{key: v.Key, atom: a, done: make(chan struct{})}
		f.needsCut = a.Size > p.rule.MaxBytes || decompress.TrimSuffix(a.Path) != a.Path
		if err := p.reserveNames(f); err != nil {
			return err
		}
		for len(p.queue) > 0 && (p.running >= cutConcurrency || len(p.queue) >= maxQueuedFiles) {
			if err := p.emitNext(); err != nil {
				return err
			}
		}
		p.queue = append(p.queue, f)
		if !f.needsCut {
			close(f.done)
			continue
		}
		p.running++
		go func() {
			defer close(f.done)
			f.err = p.cutFile(f)
		}()
	}
	for len(p.queue) > 0 && !p.queue[0].needsCut {
		if err := p.emitNext(); err != nil {
			return err
		}
	}
	return nil
}

// emitNext emits the first waiting file.
func (p *recordSplitter) emitNext() error {
	f := p.queue[0]
	<-f.done
	p.queue = p.queue[1:]
	if !f.needsCut {
		return p.addAtom(f.key, f.atom)
	}
	p.running--
	defer f.close()
	if f.err != nil {
		return fmt.Errorf("cut %q between records: %w", f.atom.Path, f.err)
	}
	if len(f.warnings) > 0 {
		if p.ambiguousFiles++; p.ambiguousFiles == 1 {
			for _, d := range f.warnings {
				p.dialectWarnings = append(p.dialectWarnings, fmt.Sprintf("%q: %s", f.atom.Path, strings.ReplaceAll(d, "\n", "; ")))
			}
		}
	}
	stem, ext := pieceName(f.atom.Path)
	i, largest := 0, int64(0) // of compressed pieces
	err := f.pieces.Each(func(piece *sheaf.Piece) error {
		if len(p.view.Atoms) >= maxBatchPieces && len(p.view.Atoms) < p.batch {
			return sheaf.TooLarge.New("a partition has too many pieces").WithField("split.batch_size").
				WithLimitf("%d pieces", maxBatchPieces).WithHint("lower batch_size, and raise max_bytes")
		}
		if piece.Compression != "" {
			largest = max(largest, piece.Size())
		}
		piece.File, piece.Identity = path.Base(f.atom.Path), f.atom.Identity()
		a := shard.Atom{Path: fmt.Sprintf("%s.%06d%s", stem, i, ext), Input: f.atom.Input, Size: piece.Size(), Tag: piece.String()}
		i++
		return p.addAtom(f.key, a)
	})
	if largest > 2*p.rule.MaxBytes {
		if p.coarseFiles++; p.coarseFiles == 1 {
			p.example = f.atom.Path
		}
		p.largest = max(p.largest, largest)
	}
	if err == nil && f.pieces.Count > len(f.pieces.Buffered) { // the file was read again
		err = f.in.Check()
	}
	return err
}

// addAtom adds the next atom to the current partition, or to a new one.
func (p *recordSplitter) addAtom(key string, a shard.Atom) error {
	if len(p.view.Atoms) == p.batch || len(p.view.Atoms) > 0 && key != p.view.Key {
		if err := p.flushPartition(); err != nil {
			return err
		}
	}
	p.view.Key = key
	p.view.Atoms = append(p.view.Atoms, a)
	p.view.Bytes += a.Size
	return nil
}

// flushPartition emits the current partition.
func (p *recordSplitter) flushPartition() error {
	v, s := &p.view, &p.stats
	if len(v.Atoms) == 0 {
		return nil
	}
	if s.Partitions == sheaf.MaxPartitions {
		return tooManyPartitions("raise max_bytes")
	}
	v.Index = s.Partitions
	if s.Partitions == 0 || v.Bytes < s.Smallest {
		s.Smallest = v.Bytes
	}
	s.Largest = max(s.Largest, v.Bytes)
	s.Partitions++
	s.Atoms += int64(len(v.Atoms))
	s.Bytes += v.Bytes
	err := p.sink(v)
	clear(v.Atoms)
	v.Atoms, v.Bytes = v.Atoms[:0], 0
	return err
}

// cutFile finds the pieces of a file.
func (p *recordSplitter) cutFile(f *queuedFile) error {
	in, err := p.tree.Open(p.ctx, f.atom.Path, f.atom.Identity())
	if err != nil {
		return err
	}
	f.in = in
	if r, ok := in.(interface{ Ranges() bool }); ok && !r.Ranges() && f.atom.Size > p.rule.MaxBytes {
		return sheaf.Unsupported.New("its server sends only whole files, and each piece would transfer it again").
			WithField("split.records").WithHint("copy it to a directory or a bucket, or leave records out")
	}
	err = records.ErrIrregular
	dense := p.rule.MaxBytes < smallPiece && f.atom.Size/p.rule.MaxBytes > maxSmallCuts
	if !dense && p.rule.Kind != sheaf.RecordsCSV && !p.rule.Digests && decompress.TrimSuffix(f.atom.Path) == f.atom.Path {
		err = p.cutBySeeking(f, in)
	}
	if errors.Is(err, records.ErrIrregular) {
		open := func() io.ReadCloser { return source.Range(p.ctx, in, 0, f.atom.Size) }
		f.pieces, f.warnings, err = records.Cut(p.ctx, records.File{Name: f.atom.Path, Size: f.atom.Size, Open: open}, p.rule)
	}
	return errors.Join(err, in.Check())
}

// cutBySeeking finds the pieces of a file of lines without reading all of it, if it is not compressed.
func (p *recordSplitter) cutBySeeking(f *queuedFile, in io.ReaderAt) (err error) {
	head := make([]byte, magicBytes)
	if _, err := in.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if decompress.Detect(head) != "" {
		return records.ErrIrregular
	}
	f.pieces, err = records.Collect(p.rule, func(yield func(*sheaf.Piece) error) error {
		return records.Near(in, f.atom.Size, p.rule, func(piece *sheaf.Piece) error { return cmp.Or(p.ctx.Err(), yield(piece)) })
	})
	return err
}

func (p *recordSplitter) warnings() []string {
	if p.ambiguousFiles > 1 {
		p.dialectWarnings = append(p.dialectWarnings, fmt.Sprintf("the dialect of %d files is in doubt; only the first is named",
			p.ambiguousFiles))
	}
	if p.coarseFiles == 0 {
		return p.dialectWarnings
	}
	files := "1 compressed file"
	if p.coarseFiles > 1 {
		files = fmt.Sprintf("%d compressed files", p.coarseFiles)
	}
	return append(p.dialectWarnings, fmt.Sprintf("%s such as %q can be cut only where a gzip member or zstd frame begins, "+
		"so the largest piece has %s; compress with bgzip or pzstd for pieces of %s",
		files, p.example, humanize.IBytes(uint64(p.largest)), humanize.IBytes(uint64(p.rule.MaxBytes))))
}

// reserveNames fails if the pieces of a file could have the name of another matched file, or of its pieces.
func (p *recordSplitter) reserveNames(f *queuedFile) error {
	stem, ext := pieceName(f.atom.Path)
	if !f.needsCut {
		i := strings.LastIndexByte(stem, '.')
		if i < 0 || len(stem)-i <= 6 || strings.Trim(stem[i+1:], "0123456789") != "" {
			return nil
		}
		stem = stem[:i]
	}
	hash := maphash.String(p.seed, stem+"\x00"+ext)
	other, taken := p.pieceNames[hash]
	p.pieceNames[hash] = f.needsCut || other
	if taken && (f.needsCut || other) {
		return sheaf.Invalid.Errorf("%q and another matched file would both produce %q", f.atom.Path, stem+".000000"+ext).
			WithField("split.glob").WithHint("match only one of them with the glob")
	}
	return nil
}

// pieceName returns the parts before and after the number in the path of a file's pieces.
func pieceName(file string) (stem, ext string) {
	file = decompress.TrimSuffix(file)
	ext = path.Ext(file)
	if stem = file[:len(file)-len(ext)]; strings.HasSuffix(stem, "/") { // ".profile" has no extension
		return file, ""
	}
	return stem, ext
}

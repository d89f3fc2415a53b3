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
	// cutAtOnce is how many files are read at once to find their records.
	cutAtOnce = 8
	// maxWaiting is how many files may wait for an earlier one to be cut.
	maxWaiting = 1024
	// magicBytes is how much of a file tells its compression.
	magicBytes = 4
	// maxSmallCuts is the most cuts to find one by one in pieces below smallPiece bytes. Each reads 64 KiB, so reading the file once is
	// faster.
	maxSmallCuts, smallPiece = 1024, 64 << 10
	// maxBatchPieces bounds the pieces of one partition, which are in memory together, to some 200 MB.
	maxBatchPieces = 1 << 19
)

// listRecords lists the files of a job and cuts the large ones, and the compressed ones, between records.
func listRecords(ctx context.Context, job *sheaf.Job, tree *source.Tree, sink func(*shard.View) error) (shard.Stats, error) {
	ctx, cancel := context.WithCancel(ctx)
	files, s := *job, *job.Split
	p := &pieces{ctx: ctx, tree: tree, sink: sink, batch: max(s.BatchSize, 1), numbered: map[uint64]bool{}, seed: maphash.MakeSeed()}
	p.rule = records.Rule{Kind: s.Records, Header: s.Header, MaxBytes: int64(s.MaxBytes), Digests: job.Reuse}
	p.rule.Separator, p.rule.Quotes, p.rule.MaxPieces = s.Separator, s.Quotes, sheaf.MaxPartitions*p.batch
	if p.rule.MaxBytes == 0 {
		p.rule.MaxBytes = records.DefaultMaxBytes
	}
	s.Records, s.Header, s.BatchSize, s.MaxBytes, s.Separator, s.Quotes = "", 0, 1, 0, "", ""
	if s.Match == "" {
		s.Match = sheaf.MatchFiles
	}
	files.Split = &s
	stats, err := list(ctx, &files, tree, p.add)
	for err == nil && len(p.waiting) > 0 {
		err = p.next()
	}
	if err == nil {
		err = p.close()
	}
	cancel()
	for _, f := range p.waiting {
		<-f.done
		f.close()
	}
	if err != nil {
		return shard.Stats{}, err
	}
	p.stats.Listed, p.stats.Warnings = stats.Listed, append(stats.Warnings, p.warnings()...)
	return p.stats, nil
}

// pieces passes on the pieces of files, in the order of the files.
type pieces struct {
	ctx   context.Context
	tree  *source.Tree
	rule  records.Rule
	batch int // pieces or files in a partition
	sink  func(*shard.View) error

	waiting []*file
	running int // how many of them are being read
	view    shard.View
	stats   shard.Stats

	// numbered has a hash for each name that pieces take, without their number. The value tells whether it is that of
	// a cut file.
	numbered map[uint64]bool
	seed     maphash.Seed

	doubts  []string // about the first file that has any
	doubted int      // how many files have any

	coarse  int // compressed files that cannot be cut as the job wants
	example string
	largest int64
}

// file is a listed file.
type file struct {
	key    string
	atom   shard.Atom
	cut    bool
	done   chan struct{} // closed when the file was cut
	in     source.File   // open until its pieces are passed on
	pieces records.Pieces
	doubts []string
	err    error
}

func (f *file) close() {
	if f.in != nil {
		_ = f.in.Close() // only read
	}
}

// add takes the next file.
func (p *pieces) add(v *shard.View) error {
	for _, a := range v.Atoms {
		f := &file{key: v.Key, atom: a, done: make(chan struct{})}
		f.cut = a.Size > p.rule.MaxBytes || decompress.TrimSuffix(a.Path) != a.Path
		if err := p.reserve(f); err != nil {
			return err
		}
		for len(p.waiting) > 0 && (p.running >= cutAtOnce || len(p.waiting) >= maxWaiting) {
			if err := p.next(); err != nil {
				return err
			}
		}
		p.waiting = append(p.waiting, f)
		if !f.cut {
			close(f.done)
			continue
		}
		p.running++
		go func() {
			defer close(f.done)
			f.err = p.read(f)
		}()
	}
	for len(p.waiting) > 0 && !p.waiting[0].cut {
		if err := p.next(); err != nil {
			return err
		}
	}
	return nil
}

// next passes on the first waiting file.
func (p *pieces) next() error {
	f := p.waiting[0]
	<-f.done
	p.waiting = p.waiting[1:]
	if !f.cut {
		return p.put(f.key, f.atom)
	}
	p.running--
	defer f.close()
	if f.err != nil {
		return fmt.Errorf("cut %q between records: %w", f.atom.Path, f.err)
	}
	if len(f.doubts) > 0 {
		if p.doubted++; p.doubted == 1 {
			for _, d := range f.doubts {
				p.doubts = append(p.doubts, fmt.Sprintf("%q: %s", f.atom.Path, strings.ReplaceAll(d, "\n", "; ")))
			}
		}
	}
	stem, ext := pieceName(f.atom.Path)
	i, largest := 0, int64(0) // of compressed pieces
	err := f.pieces.Each(func(x *sheaf.Piece) error {
		if len(p.view.Atoms) >= maxBatchPieces && len(p.view.Atoms) < p.batch {
			return sheaf.TooLarge.New("a partition has too many pieces").WithField("split.batch_size").
				WithLimitf("%d pieces", maxBatchPieces).WithHint("lower batch_size, and raise max_bytes")
		}
		if x.Compression != "" {
			largest = max(largest, x.Size())
		}
		x.File, x.Identity = path.Base(f.atom.Path), f.atom.Identity()
		a := shard.Atom{Path: fmt.Sprintf("%s.%06d%s", stem, i, ext), Input: f.atom.Input, Size: x.Size(), Tag: x.String()}
		i++
		return p.put(f.key, a)
	})
	if largest > 2*p.rule.MaxBytes {
		if p.coarse++; p.coarse == 1 {
			p.example = f.atom.Path
		}
		p.largest = max(p.largest, largest)
	}
	if err == nil && f.pieces.Count > len(f.pieces.Buffered) { // the file was read again
		err = f.in.Check()
	}
	return err
}

// put adds the next atom to the current partition, or to a new one.
func (p *pieces) put(key string, a shard.Atom) error {
	if len(p.view.Atoms) == p.batch || len(p.view.Atoms) > 0 && key != p.view.Key {
		if err := p.close(); err != nil {
			return err
		}
	}
	p.view.Key = key
	p.view.Atoms = append(p.view.Atoms, a)
	p.view.Bytes += a.Size
	return nil
}

// close passes on the current partition.
func (p *pieces) close() error {
	v, s := &p.view, &p.stats
	if len(v.Atoms) == 0 {
		return nil
	}
	if s.Partitions == sheaf.MaxPartitions {
		return sheaf.TooLarge.New("the split makes more partitions than a run may have").WithField("split").
			WithLimitf("%d partitions", sheaf.MaxPartitions).WithHint("raise max_bytes")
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

// read finds the pieces of a file.
func (p *pieces) read(f *file) error {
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
		err = p.readNear(f, in)
	}
	if errors.Is(err, records.ErrIrregular) {
		open := func() io.ReadCloser { return source.Range(p.ctx, in, 0, f.atom.Size) }
		f.pieces, f.doubts, err = records.Cut(p.ctx, records.File{Name: f.atom.Path, Size: f.atom.Size, Open: open}, p.rule)
	}
	return errors.Join(err, in.Check())
}

// readNear finds the pieces of a file of lines without reading all of it, if it is not compressed.
func (p *pieces) readNear(f *file, in io.ReaderAt) (err error) {
	begin := make([]byte, magicBytes)
	if _, err := in.ReadAt(begin, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if decompress.Detect(begin) != "" {
		return records.ErrIrregular
	}
	f.pieces, err = records.Collect(p.rule, func(yield func(*sheaf.Piece) error) error {
		return records.Near(in, f.atom.Size, p.rule, func(x *sheaf.Piece) error { return cmp.Or(p.ctx.Err(), yield(x)) })
	})
	return err
}

func (p *pieces) warnings() []string {
	if p.doubted > 1 {
		p.doubts = append(p.doubts, fmt.Sprintf("the dialect of %d files is in doubt; only the first is named", p.doubted))
	}
	if p.coarse == 0 {
		return p.doubts
	}
	files := "1 compressed file"
	if p.coarse > 1 {
		files = fmt.Sprintf("%d compressed files", p.coarse)
	}
	return append(p.doubts, fmt.Sprintf("%s such as %q can be cut only where a gzip member or zstd frame begins, "+
		"so the largest piece has %s; compress with bgzip or pzstd for pieces of %s",
		files, p.example, humanize.IBytes(uint64(p.largest)), humanize.IBytes(uint64(p.rule.MaxBytes))))
}

// reserve fails if the pieces of a file could have the name of another matched file, or of its pieces.
func (p *pieces) reserve(f *file) error {
	stem, ext := pieceName(f.atom.Path)
	if !f.cut {
		i := strings.LastIndexByte(stem, '.')
		if i < 0 || len(stem)-i <= 6 || strings.Trim(stem[i+1:], "0123456789") != "" {
			return nil
		}
		stem = stem[:i]
	}
	hash := maphash.String(p.seed, stem+"\x00"+ext)
	other, taken := p.numbered[hash]
	p.numbered[hash] = f.cut || other
	if taken && (f.cut || other) {
		return sheaf.Invalid.Errorf("%q and another matched file would both give %q", f.atom.Path, stem+".000000"+ext).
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

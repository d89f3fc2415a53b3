package split

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"path"
	"slices"
	"strings"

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
	// maxBatchPieces bounds the pieces of one partition, which are in memory together, to some 200 MB.
	maxBatchPieces = 1 << 19
)

// listRecords lists the files of a job and cuts the large ones, and the compressed ones, between records.
func listRecords(ctx context.Context, job *sheaf.Job, tree *source.Tree, sink func(*shard.View) error) (shard.Stats, error) {
	files := fileByFile(job)
	rule, err := shard.Compile(files)
	if err != nil {
		return shard.Stats{}, err
	}
	if job.Split.Match == "" {
		rule.WarnOfSkippedDirs()
	}
	ctx, cancel := context.WithCancel(ctx)
	p := &recordSplitter{
		ctx:        ctx,
		tree:       tree,
		rule:       recordRule(job),
		batch:      max(job.Split.BatchSize, 1),
		sink:       sink,
		pieceNames: map[uint64]bool{},
		seed:       maphash.MakeSeed(),
	}
	stats, err := listByRule(ctx, files, rule, tree, newPublishedFilter(files, rule.Encloses), p.add)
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
	p.stats.Listed = stats.Listed
	p.stats.Warnings = slices.Concat(stats.Warnings, p.report.Warnings())
	return p.stats, nil
}

// fileByFile returns a job that matches the same files, each whole and in a partition of its own.
func fileByFile(job *sheaf.Job) *sheaf.Job {
	s := *job.Split
	s.Records, s.Header = "", 0
	s.Separator, s.Quotes = "", ""
	s.BatchSize, s.MaxBytes = 1, 0
	s.Match = cmp.Or(s.Match, sheaf.MatchFiles)
	files := *job
	files.Split = &s
	return &files
}

func recordRule(job *sheaf.Job) records.Rule {
	s := job.Split
	rule := records.Rule{
		Kind:      s.Records,
		Header:    s.Header,
		MaxBytes:  cmp.Or(int64(s.MaxBytes), records.DefaultMaxBytes),
		MaxPieces: sheaf.MaxPartitions,
		Digests:   job.Reuse,
	}
	rule.Separator, rule.Quotes, rule.NoHeader = s.Separator, s.Quotes, s.NoHeader
	return rule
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

	report records.Report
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
		f.needsCut = p.rule.NeedsCut(a.Path, a.Size)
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
			p.checkText(&a)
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

// checkText notes a file that stays whole although it is not text. Only local files are opened for that: a request for each small
// object would slow the split down.
func (p *recordSplitter) checkText(a *shard.Atom) {
	if a.Size == 0 || p.rule.Kind == sheaf.RecordsParquet {
		return
	}
	format := records.FormatByName(a.Path)
	identity := a.Identity()
	if format == "" && strings.HasPrefix(identity, "stat:") {
		if in, err := p.tree.Open(p.ctx, a.Path, identity); err == nil { // staging reports an unreadable file
			format = records.FormatByContent(in)
			_ = in.Close() // only read
		}
	}
	p.report.NoteBinary(a.Path, format)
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
	p.report.NoteDialect(f.atom.Path, f.warnings)
	stem, ext := records.PieceName(f.atom.Path)
	i := 0
	err := f.pieces.Each(func(piece *sheaf.Piece) error {
		if len(p.view.Atoms) >= maxBatchPieces && len(p.view.Atoms) < p.batch {
			return sheaf.TooLarge.New("a partition has too many pieces").WithField("split.batch_size").
				WithLimitf("%d pieces", maxBatchPieces).WithHint("lower batch_size, and raise max_bytes")
		}
		p.report.NotePiece(f.atom.Path, piece, p.rule.MaxBytes)
		piece.File, piece.Identity = path.Base(f.atom.Path), f.atom.Identity()
		a := shard.Atom{Path: fmt.Sprintf("%s.%06d%s", stem, i, ext), Input: f.atom.Input, Size: piece.Size(), Tag: piece.String()}
		if piece.SHA256 == "" { // nothing else stands for its content
			a.Version = f.atom.Version
		}
		i++
		return p.addAtom(f.key, a)
	})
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
	s.Add(v)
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
	r, ok := in.(interface{ Ranges() bool })
	if ok && !r.Ranges() && f.atom.Size > p.rule.MaxBytes {
		return sheaf.Unsupported.New("its server sends only whole files, and each piece would transfer it again").
			WithField("split.records").WithHint("copy it to a directory or a bucket, or leave records out")
	}
	file := records.Source{Name: f.atom.Path, Size: f.atom.Size, ReaderAt: in,
		Range: func(from, to int64) io.ReadCloser { return source.Range(p.ctx, in, from, to) }}
	f.pieces, f.warnings, err = records.Find(p.ctx, file, p.rule)
	if err == nil && f.pieces.Count > 1 {
		err = cmp.Or(records.CheckTitle(p.ctx, file, p.rule), records.CheckHeaderStated(p.ctx, file, p.rule))
	}
	return errors.Join(err, in.Check())
}

// reserveNames fails if the pieces of a file could have the name of another matched file, or of its pieces.
func (p *recordSplitter) reserveNames(f *queuedFile) error {
	stem, ext := records.PieceName(f.atom.Path)
	if !f.needsCut {
		i := strings.LastIndexByte(stem, '.')
		looksLikePiece := i >= 0 && len(stem)-i > 6 && strings.Trim(stem[i+1:], "0123456789") == ""
		if !looksLikePiece {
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

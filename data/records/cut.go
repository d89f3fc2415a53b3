package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// cutBuffer is the size of the reads from a file that is read whole.
const cutBuffer = 1 << 20

// ErrIrregular is returned for a file in an unusual dialect, which [Cut] must detect.
var ErrIrregular = errors.New("the file's dialect must be detected")

// File is a file to cut, plain or compressed.
type File struct {
	Name string
	Size int64
	Open func() io.ReadCloser // reads it from its beginning
}

// Cut returns the pieces of a file, without their File and Identity, and warnings about where its records end.
//
// It reads a regular file once: one whose lines end with a newline, and whose quotes follow RFC 4180. At the first sign of
// another dialect it starts over, and reads the file once to detect the dialect and once to cut it.
func Cut(ctx context.Context, f File, rule Rule) (pieces Pieces, warnings []string, err error) {
	cut := func(yield func(*sheaf.Piece) error) error { return f.cut(ctx, rule, yield) }
	if rule.Settings == (dialect.Settings{}) {
		pieces, err = Collect(rule, cut)
		if !errors.Is(err, ErrIrregular) {
			return pieces, nil, err
		}
	}
	var found dialect.Result
	var hasSeparatorLine bool
	if err := f.read(ctx, func(text io.Reader, _ *decompress.Reader, _ string) (err error) {
		in := bufio.NewReaderSize(text, nearCut)
		prefix, _ := in.Peek(nearCut) // reading reports the error again
		hasSeparatorLine = dialect.HasSeparatorLine(prefix)
		if rule.Kind == sheaf.RecordsCSV {
			found, err = dialect.Detect(decompress.TrimSuffix(f.Name), in, rule.Settings)
		} else {
			found.LineEnd, err = detectLineEnd(in)
		}
		return err
	}); err != nil {
		return Pieces{}, nil, err
	}
	for _, d := range found.Ambiguities {
		if d.Ends {
			warnings = append(warnings, d.Text)
		}
	}
	rule.detected = &found.Dialect
	pieces, err = Collect(rule, cut)
	if rule.Header == 1 && hasSeparatorLine && pieces.Count > 1 {
		warnings = append(warnings, `the "sep=" line is taken as the header, so only the first piece has the column names`+
			"\nset header = 2, or -header 2, to repeat both lines")
	}
	return pieces, warnings, err
}

// detectLineEnd returns the line end of a text that begins with carriage returns: a progress bar does so too.
func detectLineEnd(in *bufio.Reader) (byte, error) {
	for {
		switch _, err := in.ReadSlice('\n'); {
		case errors.Is(err, io.EOF):
			return '\r', nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return '\n', err
		}
	}
}

// read passes on the file's content. z is nil unless the file is compressed.
func (f File) read(ctx context.Context, fn func(text io.Reader, z *decompress.Reader, compression string) error) error {
	file := f.Open()
	defer func() { _ = file.Close() }() // only read
	in := bufio.NewReader(file)
	prefix, err := in.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	compression := decompress.Detect(prefix)
	if compression == "" {
		return fn(in, nil, "")
	}
	z, err := decompress.NewReader(ctx, in, compression, 0)
	if err != nil {
		return err
	}
	defer z.Close()
	return fn(z, z, compression)
}

// cut reads the file once.
func (f File) cut(ctx context.Context, rule Rule, yield func(*sheaf.Piece) error) error {
	return f.read(ctx, func(text io.Reader, z *decompress.Reader, compression string) error {
		c := NewCutter(rule, func(p *sheaf.Piece) error {
			p.Compression = compression
			return yield(p)
		})
		w := irregularityCheck{cutter: c}
		buf := make([]byte, min(cutBuffer, 2*f.Size+nearCut))
		for ctx.Err() == nil {
			n, readErr := text.Read(buf)
			var err error
			if n > 0 && z != nil {
				member, read := z.Member()
				err = c.Member(buf[:n], member, read)
			} else if n > 0 {
				err = c.Add(buf[:n])
			}
			end := errors.Is(readErr, io.EOF)
			if end && err == nil {
				err = c.Close(f.Size)
			}
			if err := w.check(buf[:n], end || err != nil); err != nil {
				return err
			}
			if end || err != nil {
				return err
			}
			if readErr != nil {
				return readErr
			}
		}
		return ctx.Err()
	})
}

// irregularityCheck watches a cutter for signs that its file is not regular text.
type irregularityCheck struct {
	cutter  *Cutter
	prefix  []byte // the first block may be a few bytes
	checked bool   // begin was checked
	last    byte
}

// check inspects the next block, after the cutter. final is set if it is the last.
func (w *irregularityCheck) check(b []byte, final bool) error {
	rule := &w.cutter.rule
	csv, irregular := rule.Kind == sheaf.RecordsCSV, false
	if !w.checked {
		w.prefix = append(w.prefix, b[:min(len(b), nearCut-len(w.prefix))]...)
		w.checked = final || len(w.prefix) == nearCut
		if w.checked {
			if err := checkPrefix(w.prefix); err != nil {
				return err
			}
			irregular = dialect.LineEnd(w.prefix) != '\n' || rule.Header == 1 && dialect.HasSeparatorLine(w.prefix) ||
				csv && dialect.PlainLines(w.prefix, max(rule.Header, 1)) < 0 && bytes.ContainsAny(w.prefix, "\"\r")
		}
	}
	if q := w.cutter.quotes; csv && len(b) > 0 {
		escaped := bytes.Contains(b, []byte("\\\n")) || w.last == '\\' && b[0] == '\n' // as MySQL writes a newline in a value
		irregular, w.last = irregular || q.irregular || escaped, b[len(b)-1]
	}
	if rule.detected == nil && (irregular || final && w.cutter.quotes.inside) {
		return ErrIrregular
	}
	return nil
}

package merge

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// With a header, all files that are joined must begin with the same lines. The first one is joined whole, and the others
// without these lines. A file whose last line does not end gets a newline if another file follows. Empty files need no
// header, and a file that is not joined stays as it is.

// checkHeader compares an item's header with that of its group, which is the header of the first non-empty file.
func (r rule) checkHeader(g *group, it *item) error {
	current, want := it.file.Header, &g.item.file.Header
	format := cmp.Or(dialect.BinaryFormat([]byte(current)), dialect.BinaryFormat([]byte(*want)))
	if format == "" && (dialect.BeginsWithNUL([]byte(current)) || dialect.BeginsWithNUL([]byte(*want))) {
		format = dialect.WideText
	}
	if format != "" {
		return sheaf.Conflict.Errorf("merge output %q: %q is %s, so its header cannot be removed",
			r.name, output.Clip(it.file.Path), format).
			WithField("output." + r.name).
			WithHint("write it uncompressed, as plain text; or remove header from the output, and write the header only in partition 0")
	}
	switch {
	case it.file.Size == 0:
		return nil
	case g.item.file.Size == 0 && g.headerPartition == 0:
		*want = current
		g.headerPartition = it.partition + 1
		return nil
	case current != "" && current == *want:
		return nil
	case current != "" && *want != "" && strings.TrimRight(current, "\r\n") == strings.TrimRight(*want, "\r\n"):
		if !strings.HasSuffix(current, "\n") { // the file is only an unterminated header
			return nil
		}
		if !strings.HasSuffix(*want, "\n") {
			*want = current
			return nil
		}
	}
	first := g.item.partition
	if g.headerPartition > 0 {
		first = g.headerPartition - 1
	}
	return sheaf.Conflict.Errorf("merge output %q: %q begins with %s in partition %d, and with %s in partition %d",
		r.name, output.Clip(it.file.Path), quoteHeader(*want), first, quoteHeader(current), it.partition).WithField("output." + r.name).
		WithHint("write the same header in every partition, or remove header from the output")
}

func isParquet(header string) bool {
	return header != "" && dialect.BinaryFormat([]byte(header)) == dialect.Parquet
}

// checkParquet rejects the concatenation of a Parquet file with another file: readers would see only the last footer.
func (r rule) checkParquet(g *group, it *item) error {
	switch {
	case it.file.Size == 0:
	case g.item.file.Size == 0 && g.headerPartition == 0: // the first file with content
		if r.header == 0 {
			g.item.file.Header, g.headerPartition = it.file.Header, it.partition+1
		}
	case isParquet(it.file.Header) || isParquet(g.item.file.Header):
		return sheaf.Conflict.Errorf("merge output %q: %q is a Parquet file, which is unreadable after concatenation",
			r.name, output.Clip(it.file.Path)).WithField("output." + r.name).
			WithHint(`write merge = "none", or name each file after its partition; Parquet readers take a directory as one table`)
	}
	return nil
}

// quoteHeader formats a header for a message.
func quoteHeader(header string) string {
	if header == "" {
		return fmt.Sprintf("a header of more than %s", sheaf.Size(output.MaxHeader))
	}
	return fmt.Sprintf("%q", output.Clip(header))
}

// concatState is the state of a file with a header while its parts are concatenated.
type concatState struct {
	last         sheaf.Part // not written yet, since it needs a newline if another part follows
	pending      bool
	unterminated bool   // the last line of last is unterminated
	header       string // of last
	started      bool   // a non-empty part was added
}

// emptyDigest is the digest of an empty part.
var emptyDigest = func() string {
	sum := sha256.Sum256(nil)
	return hex.EncodeToString(sum[:])
}()

// addWithHeader adds a partition's file to a file whose lines must end.
func (w *writer) addWithHeader(f, current *sheaf.File, p sheaf.Part, removesHeader bool) error {
	j := &w.concat
	if j.pending {
		if j.unterminated {
			if e, lineEnd := output.Layout(j.header); e.Width > 1 || lineEnd != '\n' {
				return unterminatedError(f, j.last.Partition, e, lineEnd)
			}
			j.last.Newline = true
			j.last.Size++
		}
		if err := w.add(f, j.last); err != nil {
			return err
		}
	}
	unterminated := current.NoNewline
	if removesHeader && j.started && p.Size > 0 {
		p.Offset = int64(len(current.Header))
		p.Size -= p.Offset
		if p.Size == 0 { // only a header
			p.SHA256, unterminated = emptyDigest, false
		} else {
			f.Header = current.Header
		}
	}
	*j = concatState{last: p, pending: true, unterminated: unterminated, started: j.started || p.Size > 0, header: current.Header}
	return nil
}

// unterminatedError is the error for a file whose missing line end is not the one byte that a part can add.
func unterminatedError(f *sheaf.File, partition int, e dialect.Encoding, lineEnd byte) error {
	return sheaf.Conflict.Errorf(
		"merge output %q: the last line of %q in partition %d does not end, and the file is %s with %q at the end of lines",
		f.Output, output.Clip(f.Path), partition, e, string(rune(lineEnd))).WithField("output." + f.Output).
		WithHint(`end its last line, or write UTF-8 with "\n" at the end of lines`)
}

// finishConcat adds the last part.
func (w *writer) finishConcat(f *sheaf.File) error {
	p, pending := w.concat.last, w.concat.pending
	w.concat = concatState{}
	if !pending {
		return nil
	}
	return w.add(f, p)
}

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

// sameHeader checks an item's header against that of its group, which is the one of the first file that is not empty.
func (r rule) sameHeader(g *group, it *item) error {
	own, known := it.file.Header, &g.item.file.Header
	if what := cmp.Or(dialect.BinaryFormat([]byte(own)), dialect.BinaryFormat([]byte(*known))); what != "" {
		return sheaf.Conflict.Errorf("merge output %q: %q is %s, so its header cannot be removed", r.name, output.Clip(it.file.Path), what).
			WithField("output." + r.name).
			WithHint("write it as plain text; or remove header from the output, and write the header only in partition 0")
	}
	switch {
	case it.file.Size == 0:
		return nil
	case g.item.file.Size == 0 && g.headed == 0:
		*known = own
		g.headed = it.partition + 1
		return nil
	case own != "" && own == *known:
		return nil
	case own != "" && *known != "" && strings.TrimRight(own, "\r\n") == strings.TrimRight(*known, "\r\n"):
		if !strings.HasSuffix(own, "\n") { // it has only the header, and that does not end
			return nil
		}
		if !strings.HasSuffix(*known, "\n") {
			*known = own
			return nil
		}
	}
	first := g.item.partition
	if g.headed > 0 {
		first = g.headed - 1
	}
	return sheaf.Conflict.Errorf("merge output %q: %q begins with %s in partition %d, and with %s in partition %d",
		r.name, output.Clip(it.file.Path), shown(*known), first, shown(own), it.partition).WithField("output." + r.name).
		WithHint("write the same header in every partition, or remove header from the output")
}

// shown returns a header for a message.
func shown(header string) string {
	if header == "" {
		return fmt.Sprintf("a header of more than %s", sheaf.Size(output.MaxHeader))
	}
	return fmt.Sprintf("%q", output.Clip(header))
}

// joined is the state of a file that is joined with a header.
type joined struct {
	last    sheaf.Part // not written yet, since it needs a newline if another part follows
	pending bool
	open    bool   // the last line of last does not end
	header  string // of last
	begun   bool   // a part that is not empty was added
}

// noBytes is the digest of an empty part.
var noBytes = func() string {
	sum := sha256.Sum256(nil)
	return hex.EncodeToString(sum[:])
}()

// join adds a partition's file to a file with a header.
func (w *writer) join(f, own *sheaf.File, p sheaf.Part) error {
	j := &w.joined
	if j.pending {
		if j.open {
			if e, lineEnd := output.Layout(j.header); e.Width > 1 || lineEnd != '\n' {
				return unendedError(f, j.last.Partition, e, lineEnd)
			}
			j.last.Newline = true
			j.last.Size++
		}
		if err := w.add(f, j.last); err != nil {
			return err
		}
	}
	open := own.NoNewline
	if j.begun && p.Size > 0 {
		p.Offset = int64(len(own.Header))
		if p.Size -= p.Offset; p.Size == 0 { // only a header
			p.SHA256, open = noBytes, false
		} else {
			f.Header = own.Header
		}
	}
	*j = joined{last: p, pending: true, open: open, begun: j.begun || p.Size > 0, header: own.Header}
	return nil
}

// unendedError is the error for a file whose missing line end is not the one byte that a part can add.
func unendedError(f *sheaf.File, partition int, e dialect.Encoding, lineEnd byte) error {
	return sheaf.Conflict.Errorf(
		"merge output %q: the last line of %q in partition %d does not end, and the file is %s with %q at the end of lines",
		f.Output, output.Clip(f.Path), partition, e, string(rune(lineEnd))).WithField("output." + f.Output).
		WithHint(`end its last line, or write UTF-8 with "\n" at the end of lines`)
}

// endJoined adds the last part.
func (w *writer) endJoined(f *sheaf.File) error {
	p, pending := w.joined.last, w.joined.pending
	w.joined = joined{}
	if !pending {
		return nil
	}
	return w.add(f, p)
}

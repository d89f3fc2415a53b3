package download

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxLastLineBytes limits the last line of a partition's stdout. It fits in a cell of any spreadsheet.
	maxLastLineBytes = 8 << 10
	// pageSize is the number of partitions per request.
	pageSize = "1000"
)

// tableWriter writes the table of results while the logs of the partitions are downloaded, in their order.
type tableWriter struct {
	header  []string
	csv     *csv.Writer
	next    func() (sheaf.Partition, error, bool)
	stop    func()
	pending *sheaf.Partition // the next partition to write
}

// newTable prepares the table of results of a run. It returns nil if the run has neither rows nor a sweep.
func newTable(ctx context.Context, c *api.Client, run sheaf.RunID, partitions sheaf.Ranges) (*tableWriter, error) {
	details, _, err := c.Run(ctx, string(run), api.Read{})
	if err != nil {
		return nil, err
	}
	columns := details.Job.Split.Columns()
	if columns == nil {
		return nil, nil
	}
	t := &tableWriter{}
	t.next, t.stop = iter.Pull2(listPartitions(ctx, c, run, partitions))
	header := slices.Clone(columns)
	for _, name := range []string{"status", "exit_code", "last_line"} {
		for slices.Contains(header, name) {
			name = "run_" + name
		}
		header = append(header, name)
	}
	t.header = header
	return t, nil
}

// Begin implements result.Table.
func (t *tableWriter) Begin(w io.Writer) error {
	t.csv = csv.NewWriter(w)
	return t.write(t.header)
}

// listPartitions returns the partitions of a run, in order.
func listPartitions(ctx context.Context, c *api.Client, run sheaf.RunID, partitions sheaf.Ranges) iter.Seq2[sheaf.Partition, error] {
	return func(yield func(sheaf.Partition, error) bool) {
		q := url.Values{"per_page": {pageSize}}
		if partitions != nil {
			q.Set("partitions", partitions.String())
		}
		for {
			page, meta, err := c.Partitions(ctx, string(run), api.Read{Params: q})
			if err != nil {
				yield(sheaf.Partition{}, err)
				return
			}
			for _, p := range page {
				if !yield(p, nil) {
					return
				}
			}
			if meta.NextToken == "" {
				return
			}
			q.Set("next_token", meta.NextToken)
		}
	}
}

// observe forwards the partitions, and writes a row for each once its stdout was read.
func (t *tableWriter) observe(all iter.Seq2[result.Partition, error]) iter.Seq2[result.Partition, error] {
	return func(yield func(result.Partition, error) bool) {
		for p, err := range all {
			last := &lastLineReader{in: p.Stdout}
			if p.Stdout != nil {
				p.Stdout = last
			}
			if !yield(p, err) {
				return
			}
			if err == nil {
				err = t.writeUpTo(p.Index, last.String())
			}
			if err != nil {
				yield(result.Partition{}, err)
				return
			}
		}
	}
}

// writeUpTo writes the rows up to a partition. The partitions before it have printed nothing.
func (t *tableWriter) writeUpTo(index int, lastLine string) error {
	for {
		if t.pending == nil {
			p, err, ok := t.next()
			if err != nil || !ok {
				return err
			}
			t.pending = &p
		}
		if t.pending.Index > index {
			return nil
		}
		p, line := t.pending, ""
		t.pending = nil
		if p.Index == index {
			line = lastLine
		}
		if err := t.writeRow(p, line); err != nil {
			return err
		}
	}
}

func (t *tableWriter) writeRow(p *sheaf.Partition, lastLine string) error {
	var cells []string
	for _, v := range p.Row {
		cells = append(cells, v.Value)
	}
	code := ""
	if p.ExitCode != nil {
		code = strconv.Itoa(*p.ExitCode)
	}
	return t.write(append(cells, p.State.String(), code, lastLine))
}

func (t *tableWriter) write(cells []string) error {
	for i, s := range cells {
		cells[i] = escapeCell(s)
	}
	if err := t.csv.Write(cells); err != nil {
		return fmt.Errorf("write the table of results: %w", err)
	}
	return nil
}

// End writes the rows that are left.
func (t *tableWriter) End() error {
	err := t.writeUpTo(sheaf.MaxPartitions, "")
	t.csv.Flush()
	if err = errors.Join(err, t.csv.Error()); err != nil {
		return fmt.Errorf("write the table of results: %w", err)
	}
	return nil
}

// escapeCell puts an apostrophe before any text that a spreadsheet would run as a formula. A spreadsheet that splits lines
// at semicolons or tabs ignores our quotes, so a cell can also begin after each of those and after a line end.
func escapeCell(s string) string {
	var b strings.Builder
	if strings.HasPrefix(s, "\t") || strings.HasPrefix(s, "\r") {
		b.WriteByte('\'')
	}
	for s != "" {
		end := strings.IndexAny(s, ";\t\r\n") + 1
		if end == 0 {
			end = len(s)
		}
		if isFormula(strings.TrimRight(s[:end], ";\t\r\n")) {
			b.WriteByte('\'')
		}
		b.WriteString(s[:end])
		s = s[end:]
	}
	return b.String()
}

// isFormula reports whether a cell begins like a formula, after any quotes and spaces. Numbers with a sign do not.
func isFormula(s string) bool {
	if s = strings.TrimLeft(s, `" `); s == "" || !strings.ContainsRune("=@+-", rune(s[0])) {
		return false
	}
	_, err := strconv.ParseFloat(strings.Replace(s, ",", ".", 1), 64)
	return err != nil
}

// lastLineReader forwards a stream, and keeps its last line that is not blank.
type lastLineReader struct {
	in         io.Reader
	last, line []byte
}

func (l *lastLineReader) Read(b []byte) (int, error) {
	n, err := l.in.Read(b)
	for rest := b[:n]; len(rest) > 0; {
		line, after, ended := bytes.Cut(rest, []byte("\n"))
		l.line = append(l.line, line[:min(len(line), maxLastLineBytes-len(l.line))]...)
		if ended {
			l.endLine()
		}
		rest = after
	}
	return n, err
}

func (l *lastLineReader) endLine() {
	if len(bytes.TrimSpace(l.line)) > 0 {
		l.last = append(l.last[:0], l.line...)
	}
	l.line = l.line[:0]
}

func (l *lastLineReader) String() string {
	l.endLine()
	return strings.ToValidUTF8(strings.TrimRight(string(l.last), "\r"), "\uFFFD")
}

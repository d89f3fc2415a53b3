package httpapi

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// The values of a table are not part of the job in the log, and may be much longer. They are extracted from a request's body
// while it arrives.

const (
	// maxRowsBody is the limit of a body with a table, in bytes. It leaves 25 bytes for each of 10 million rows.
	maxRowsBody = 256 << 20
	// maxConcurrentTables is how many large tables are read concurrently; further ones wait. They are compressed in memory.
	maxConcurrentTables = 4
	// largeTableBytes is the size in bytes from which a table counts as large.
	largeTableBytes = 1 << 20
	// maxPreviewRows is the limit of a table for a preview, in bytes. A message between agents must also fit the job.
	maxPreviewRows = 6 << 20
	// bytesPerDeadline is how many bytes must arrive within bodyReadTimeout.
	bytesPerDeadline = 1 << 20
)

type tableKey struct{}

// requestRows returns the table of a job in a request's body, and completes the job with its size and digest. It is nil if
// the job has no rows.
func requestRows(ctx context.Context, job *sheaf.Job) (*rows.Encoded, error) {
	if job.Split == nil || job.Split.Rows == nil {
		return nil, nil
	}
	t, _ := ctx.Value(tableKey{}).(*rows.Encoded)
	jobRows := job.Split.Rows
	if t == nil && len(jobRows.Values) > 0 { // the key is spelled with escapes
		var err error
		if t, err = rows.Encode(jobRows); err != nil {
			return nil, err
		}
	}
	if t == nil || t.Count == 0 {
		e := sheaf.Invalid.New("the table has no rows").WithField("split.rows.values").
			WithHint("send them as values: a list of strings for each row")
		if jobRows.Count > 0 {
			e.Msg = fmt.Sprintf("the job has only the number of its rows, %d, and not the rows", jobRows.Count)
		}
		return nil, e
	}
	if t.Columns != len(jobRows.Columns) {
		return nil, sheaf.Invalid.Errorf("the table has %d columns, and its rows have %d values", len(jobRows.Columns), t.Columns).
			WithField("split.rows.columns").WithHint("name each column once")
	}
	split, table := *job.Split, *jobRows
	table.Values, table.Count, table.Digest = nil, t.Count, t.Digest
	split.Rows, job.Split = &table, &split
	return t, nil
}

// jobWithRows returns a job as it was submitted, with the values of its table.
func jobWithRows(job sheaf.Job, table *rows.Encoded) (json.RawMessage, error) {
	split, jobRows := *job.Split, *job.Split.Rows
	marker := rand.Text() // is a placeholder for the rows, which would need many times their size as strings
	jobRows.Count, jobRows.Digest, jobRows.Values = 0, "", [][]string{{marker}}
	split.Rows, job.Split = &jobRows, &split
	data, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	before, after, _ := bytes.Cut(data, []byte(`["`+marker+`"]`))
	out, c := slices.Clone(before), rows.NewChecker()
	for _, k := range table.Chunks {
		if err := c.Chunk(k.Data, k.First, k.Count, func(row rows.Row) error {
			out = append(rows.AppendJSON(out, row.Values), ',')
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return append(out[:len(out)-1], after...), nil
}

// previewRows returns the chunks of a table for a preview, which has them in one message.
func previewRows(table *rows.Encoded) ([][]byte, error) {
	if table == nil {
		return nil, nil
	}
	var chunks [][]byte
	size := 0
	for _, k := range table.Chunks {
		chunks = append(chunks, k.Data)
		size += len(k.Data)
		if size > maxPreviewRows {
			return nil, sheaf.TooLarge.Errorf("the table has too many rows for a preview: %d", table.Count).WithField("split.rows.values").
				WithLimitf("%d MiB, compressed", maxPreviewRows>>20).WithHint("preview some of them, or submit the job")
		}
	}
	return chunks, nil
}

// extractRows is a middleware that extracts the rows at a path from the body.
func (a *API) extractRows(path ...string) func(huma.Context, func(huma.Context)) {
	return func(hc huma.Context, next func(huma.Context)) {
		r, w := humago.Unwrap(hc)
		deadline := http.NewResponseController(w)
		extend := func() { _ = deadline.SetReadDeadline(time.Now().Add(bodyReadTimeout)) } // fails only in tests without a connection
		c := &rowExtractor{in: bufio.NewReaderSize(http.MaxBytesReader(w, &deadlineReader{r.Body, 0, extend}, maxRowsBody), 64<<10),
			max: int(hc.Operation().MaxBodyBytes)}
		c.acquire = func() error {
			select {
			case a.tables <- struct{}{}:
				extend()
				return nil
			case <-hc.Context().Done():
				return hc.Context().Err()
			}
		}
		defer func() {
			if c.acquired {
				<-a.tables
			}
		}()
		err := c.value(path)
		var table *rows.Encoded
		if err == nil && c.table != nil {
			table, err = c.table.Close()
		}
		var rejection *sheaf.Error
		var tooLong *http.MaxBytesError
		if errors.As(err, &tooLong) {
			rejection = sheaf.TooLarge.New("the job with its rows is too large").WithField("split.rows.values").
				WithLimitf("%d MiB", maxRowsBody>>20).WithHint("divide the rows among several runs, or put long values into files")
		}
		if rejection != nil || errors.As(err, &rejection) {
			w.Header().Set("Connection", "close") // the rest of the body is not read
			writeProblem(w, a.log, rejection)
			return
		}
		// Errors in the rest are found when it is decoded.
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(c.rest), c.in), r.Body}
		next(huma.WithValue(hc, tableKey{}, table)) // copies r
	}
}

// deadlineReader extends the deadline of a body as long as it arrives fast enough.
type deadlineReader struct {
	io.ReadCloser
	remaining int
	extend    func()
}

func (p *deadlineReader) Read(b []byte) (int, error) {
	if p.remaining <= 0 {
		p.remaining = bytesPerDeadline
		p.extend()
	}
	n, err := p.ReadCloser.Read(b)
	p.remaining -= n
	return n, err
}

// rowExtractor copies JSON to rest, except for the table in it. It stops at the first byte that it does not understand, or
// after max bytes.
type rowExtractor struct {
	in       *bufio.Reader
	rest     []byte
	max      int
	table    *rows.Encoder
	buf      []byte // of a value
	row      []string
	size     int          // of the table so far
	acquire  func() error // waits until a large table may be read
	acquired bool         // acquire has returned
}

// errStop ends the copy: the decoder of the rest reports why.
var errStop = errors.New("the JSON is not understood, or too long")

// next copies the next byte that is not white space.
func (c *rowExtractor) next() (byte, error) {
	for {
		b, err := c.byte()
		if err != nil || b != ' ' && b != '\n' && b != '\t' && b != '\r' {
			return b, err
		}
	}
}

func (c *rowExtractor) byte() (byte, error) {
	if len(c.rest) >= c.max {
		return 0, errStop
	}
	b, err := c.in.ReadByte()
	if err == nil {
		c.rest = append(c.rest, b)
	}
	return b, err
}

// value copies a value. path leads to the table in it; it is nil if the value has none.
func (c *rowExtractor) value(path []string) error {
	first, err := c.next()
	if err != nil {
		return err
	}
	return c.valueFrom(first, path)
}

func (c *rowExtractor) valueFrom(first byte, path []string) error {
	switch {
	case path != nil && len(path) == 0 && first == '[' && c.table == nil:
		c.rest = append(c.rest[:len(c.rest)-1], "null"...)
		c.table = rows.NewEncoder(0)
		return c.rows()
	case len(path) == 0 || first != '{':
		return c.skip(first)
	}
	for {
		b, err := c.next()
		if err != nil || b == '}' {
			return err
		}
		if b == ',' {
			continue
		}
		if b != '"' {
			return errStop
		}
		keyStart := len(c.rest)
		if err := c.skip(b); err != nil {
			return err
		}
		key := string(c.rest[keyStart : len(c.rest)-1])
		b, err = c.next()
		if err != nil || b != ':' {
			return errors.Join(err, errStop)
		}
		subpath := []string(nil)
		if key == path[0] {
			subpath = path[1:]
		}
		if err := c.value(subpath); err != nil {
			return err
		}
	}
}

// skip copies the value that begins with first unchanged.
func (c *rowExtractor) skip(first byte) error {
	depth, quoted := 0, false
	for b := first; ; {
		switch {
		case quoted && b == '\\':
			if _, err := c.byte(); err != nil {
				return err
			}
		case b == '"':
			quoted = !quoted
		case quoted:
		case b == '{' || b == '[':
			depth++
		case b == '}' || b == ']':
			depth--
		}
		if depth == 0 && !quoted {
			if b == '"' || b == '}' || b == ']' {
				return nil
			}
			if ahead, err := c.in.Peek(1); err != nil || bytes.IndexByte([]byte(",]} \t\r\n"), ahead[0]) >= 0 {
				return err // a number or a word ends here
			}
		}
		var err error
		if b, err = c.byte(); err != nil {
			return err
		}
	}
}

// rows reads the rows of the table, after its first bracket.
func (c *rowExtractor) rows() error {
	for n := 1; ; n++ {
		b, err := c.token(n)
		if err != nil || b == ']' && n == 1 {
			return err
		}
		if b != '[' {
			return c.rowError(n, "is not a list of strings")
		}
		c.row = c.row[:0]
		length := -1 // of the row's key, at least
		for {
			if b, err = c.token(n); err != nil {
				return err
			}
			if b == ']' && len(c.row) == 0 {
				break
			}
			v, err := c.cell(n, b)
			if err != nil {
				return err
			}
			length += 1 + len(v)
			if length > sheaf.MaxRowKey {
				return rowTooLongError(n)
			}
			c.row = append(c.row, v)
			if b, err = c.token(n); err != nil {
				return err
			}
			if b == ']' {
				break
			}
			if b != ',' {
				return c.rowError(n, "has no comma between its values")
			}
		}
		if err := c.table.Add(c.row); err != nil {
			return err
		}
		b, err = c.token(n)
		if err != nil || b == ']' {
			return err
		}
		if b != ',' {
			return c.rowError(n, "is followed by neither a comma nor the end of the list")
		}
	}
}

func (c *rowExtractor) rowError(row int, problem string) error {
	return sheaf.Invalid.Errorf("row %d %s", row, problem).WithField(fmt.Sprintf("split.rows.values[%d]", row-1)).
		WithHint(`write each row as in ["0.1", "3"]`)
}

func rowTooLongError(row int) error {
	return sheaf.TooLarge.Errorf("row %d is too long", row).WithField(fmt.Sprintf("split.rows.values[%d]", row-1)).
		WithLimitf("%d bytes", sheaf.MaxRowKey).WithHint("put long values into files, and their names into the table")
}

// token reads the next byte of the table that is not white space.
func (c *rowExtractor) token(row int) (byte, error) {
	for {
		b, err := c.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return 0, c.rowError(row, "is cut off")
		}
		if err != nil {
			return 0, err
		}
		c.size++
		if b != ' ' && b != '\n' && b != '\t' && b != '\r' {
			return b, nil
		}
	}
}

// cell reads a value that begins with the byte first: a string, or {"base64": "…"} for bytes that are not UTF-8.
func (c *rowExtractor) cell(row int, first byte) (string, error) {
	if first == '"' {
		return c.string(row)
	}
	invalid := c.rowError(row, fmt.Sprintf("has a value that is not a string: value %d", len(c.row)+1))
	if first != '{' {
		return "", invalid
	}
	var texts []string
	for _, want := range []byte(`":"}`) {
		if b, err := c.token(row); err != nil || b != want {
			return "", cmp.Or(err, invalid)
		}
		if want == '"' {
			s, err := c.string(row)
			if err != nil {
				return "", err
			}
			texts = append(texts, s)
		}
	}
	b, err := base64.StdEncoding.DecodeString(texts[1])
	if err != nil || texts[0] != "base64" {
		return "", invalid
	}
	return string(b), nil
}

// string reads a string of the table, after its first quote.
func (c *rowExtractor) string(row int) (string, error) {
	c.buf = append(c.buf[:0], '"')
	plain := true
	for {
		b, err := c.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return "", c.rowError(row, "is cut off")
		}
		if err != nil {
			return "", err
		}
		c.buf = append(c.buf, b)
		if b == '"' {
			break
		}
		if b == '\\' || b < ' ' || b >= utf8.RuneSelf {
			plain = false
		}
		if b == '\\' {
			if b, err = c.in.ReadByte(); err != nil {
				return "", c.rowError(row, "is cut off")
			}
			c.buf = append(c.buf, b)
		}
		if len(c.buf) > 6*sheaf.MaxRowKey { // each byte of a value may be written as \u00XX
			return "", rowTooLongError(row)
		}
	}
	c.size += len(c.buf)
	if c.size > largeTableBytes && !c.acquired {
		if err := c.acquire(); err != nil {
			return "", err
		}
		c.acquired = true
	}
	if plain {
		return string(c.buf[1 : len(c.buf)-1]), nil
	}
	var s string
	if !utf8.Valid(c.buf) {
		return "", c.rowError(row, "is not valid UTF-8")
	}
	if escape := rows.LoneSurrogate(c.buf); escape != "" {
		return "", c.rowError(row, "has the lone surrogate "+escape+", which is not UTF-8 text")
	}
	if err := json.Unmarshal(c.buf, &s); err != nil {
		return "", c.rowError(row, "has an invalid string: "+err.Error())
	}
	return s, nil
}

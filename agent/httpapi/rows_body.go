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

// The values of a table are not part of the job in the log, and may be much longer. They are taken out of a request's
// body while it arrives.

const (
	// maxRowsBody is the limit of a body with a table, in bytes. It leaves 25 bytes for each of 10 million rows.
	maxRowsBody = 256 << 20
	// maxTables is how many large tables are read at once; further ones wait. They are compressed in memory.
	maxTables = 4
	// smallTable is the size in bytes from which a table counts as large.
	smallTable = 1 << 20
	// maxPreviewRows is the limit of a table for a preview, in bytes. A message between agents also has room for the job.
	maxPreviewRows = 6 << 20
	// deadlineEvery is how many bytes must arrive within bodyReadTimeout.
	deadlineEvery = 1 << 20
)

type tableKey struct{}

// tableOf returns the table of a job in a request's body, and completes the job with its size and digest. It is nil if
// the job has no rows.
func tableOf(ctx context.Context, job *sheaf.Job) (*rows.Encoded, error) {
	if job.Split == nil || job.Split.Rows == nil {
		return nil, nil
	}
	t, _ := ctx.Value(tableKey{}).(*rows.Encoded)
	is := job.Split.Rows
	if t == nil && len(is.Values) > 0 { // the key is spelled with escapes
		var err error
		if t, err = rows.Encode(is); err != nil {
			return nil, err
		}
	}
	if t == nil || t.Count == 0 {
		e := sheaf.Invalid.New("the table has no rows").WithField("split.rows.values").
			WithHint("send them as values: a list of texts for each row")
		if is.Count > 0 {
			e.Msg = fmt.Sprintf("the job has only the number of its rows, %d, and not the rows", is.Count)
		}
		return nil, e
	}
	if t.Columns != len(is.Columns) {
		return nil, sheaf.Invalid.Errorf("the table has %d columns, and its rows have %d values", len(is.Columns), t.Columns).
			WithField("split.rows.columns").WithHint("name each column once")
	}
	split, table := *job.Split, *is
	table.Values, table.Count, table.Digest = nil, t.Count, t.Digest
	split.Rows, job.Split = &table, &split
	return t, nil
}

// jobWithRows returns a job as it was submitted, with the values of its table.
func jobWithRows(job sheaf.Job, table *rows.Encoded) (json.RawMessage, error) {
	split, is := *job.Split, *job.Split.Rows
	marker := rand.Text() // takes the place of the rows, which would need many times their size as strings
	is.Count, is.Digest, is.Values = 0, "", [][]string{{marker}}
	split.Rows, job.Split = &is, &split
	text, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	before, after, _ := bytes.Cut(text, []byte(`["`+marker+`"]`))
	out, c := slices.Clone(before), rows.NewChecker()
	for _, k := range table.Chunks {
		if err := c.Chunk(k.Data, k.First, k.Count, func(row []string) error {
			out = append(rows.AppendJSON(out, row), ',')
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
		if size += len(k.Data); size > maxPreviewRows {
			return nil, sheaf.TooLarge.Errorf("the table has too many rows for a preview: %d", table.Count).WithField("split.rows.values").
				WithLimitf("%d MiB, compressed", maxPreviewRows>>20).WithHint("preview some of them, or submit the job")
		}
	}
	return chunks, nil
}

// takesTable is a middleware that takes the values at a path of the body out of it.
func (a *API) takesTable(path ...string) func(huma.Context, func(huma.Context)) {
	return func(hc huma.Context, next func(huma.Context)) {
		r, w := humago.Unwrap(hc)
		deadline := http.NewResponseController(w)
		more := func() { _ = deadline.SetReadDeadline(time.Now().Add(bodyReadTimeout)) } // fails only in tests without a connection
		c := &cutter{in: bufio.NewReaderSize(http.MaxBytesReader(w, &paced{r.Body, 0, more}, maxRowsBody), 64<<10),
			max: int(hc.Operation().MaxBodyBytes)}
		c.large = func() error {
			select {
			case a.tables <- struct{}{}:
				more()
				return nil
			case <-hc.Context().Done():
				return hc.Context().Err()
			}
		}
		defer func() {
			if c.counted {
				<-a.tables
			}
		}()
		err := c.value(path)
		if err == nil && c.table != nil {
			var t *rows.Encoded
			if t, err = c.table.Close(); err == nil {
				hc = huma.WithValue(hc, tableKey{}, t)
			}
		}
		var refused *sheaf.Error
		var long *http.MaxBytesError
		if errors.As(err, &long) {
			refused = sheaf.TooLarge.New("the job with its rows is too large").WithField("split.rows.values").
				WithLimitf("%d MiB", maxRowsBody>>20).WithHint("divide the rows among several runs, or put long values into files")
		}
		if refused != nil || errors.As(err, &refused) {
			w.Header().Set("Connection", "close") // the rest of the body is not read
			writeProblem(w, a.log, refused)
			return
		}
		// Mistakes in the rest are found when it is decoded.
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(c.rest), c.in), r.Body}
		next(hc)
	}
}

// paced extends the deadline of a body as long as it arrives fast enough.
type paced struct {
	io.ReadCloser
	left int
	more func()
}

func (p *paced) Read(b []byte) (int, error) {
	if p.left <= 0 {
		p.left = deadlineEvery
		p.more()
	}
	n, err := p.ReadCloser.Read(b)
	p.left -= n
	return n, err
}

// cutter copies JSON to rest, except for the table in it. It stops at the first byte that it does not understand, or
// after max bytes.
type cutter struct {
	in      *bufio.Reader
	rest    []byte
	max     int
	table   *rows.Encoder
	text    []byte // of a value
	row     []string
	size    int          // of the table so far
	large   func() error // waits until a large table may be read
	counted bool         // large has returned
}

// errStop ends the copy: the decoder of the rest reports why.
var errStop = errors.New("the JSON is not understood, or too long")

// next copies the next byte that is not white space.
func (c *cutter) next() (byte, error) {
	for {
		b, err := c.byte()
		if err != nil || b != ' ' && b != '\n' && b != '\t' && b != '\r' {
			return b, err
		}
	}
}

func (c *cutter) byte() (byte, error) {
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
func (c *cutter) value(path []string) error {
	first, err := c.next()
	if err != nil {
		return err
	}
	return c.valueFrom(first, path)
}

func (c *cutter) valueFrom(first byte, path []string) error {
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
		at := len(c.rest)
		if err := c.skip(b); err != nil {
			return err
		}
		key := string(c.rest[at : len(c.rest)-1])
		if b, err = c.next(); err != nil || b != ':' {
			return errors.Join(err, errStop)
		}
		below := []string(nil)
		if key == path[0] {
			below = path[1:]
		}
		if err := c.value(below); err != nil {
			return err
		}
	}
}

// skip copies the value that begins with first unchanged.
func (c *cutter) skip(first byte) error {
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

// rows reads the rows of the table, behind its first bracket.
func (c *cutter) rows() error {
	for n := 1; ; n++ {
		b, err := c.token(n)
		if err != nil || b == ']' && n == 1 {
			return err
		}
		if b != '[' {
			return c.mistake(n, "is not a list of texts")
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
			if length += 1 + len(v); length > sheaf.MaxRowKey {
				return longRow(n)
			}
			c.row = append(c.row, v)
			if b, err = c.token(n); err != nil {
				return err
			}
			if b == ']' {
				break
			}
			if b != ',' {
				return c.mistake(n, "has no comma between its values")
			}
		}
		if err := c.table.Add(c.row); err != nil {
			return err
		}
		if b, err = c.token(n); err != nil || b == ']' {
			return err
		}
		if b != ',' {
			return c.mistake(n, "is followed by neither a comma nor the end of the list")
		}
	}
}

func (c *cutter) mistake(row int, what string) error {
	return sheaf.Invalid.Errorf("row %d %s", row, what).WithField(fmt.Sprintf("split.rows.values[%d]", row-1)).
		WithHint(`write each row as in ["0.1", "3"]`)
}

func longRow(row int) error {
	return sheaf.TooLarge.Errorf("row %d is too long", row).WithField(fmt.Sprintf("split.rows.values[%d]", row-1)).
		WithLimitf("%d bytes", sheaf.MaxRowKey).WithHint("put long values into files, and their names into the table")
}

// token reads the next byte of the table that is not white space.
func (c *cutter) token(row int) (byte, error) {
	for {
		b, err := c.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return 0, c.mistake(row, "is cut off")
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
func (c *cutter) cell(row int, first byte) (string, error) {
	if first == '"' {
		return c.string(row)
	}
	invalid := c.mistake(row, fmt.Sprintf("has a value that is not a text: value %d", len(c.row)+1))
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

// string reads a string of the table, behind its first quote.
func (c *cutter) string(row int) (string, error) {
	c.text = append(c.text[:0], '"')
	plain := true
	for {
		b, err := c.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return "", c.mistake(row, "is cut off")
		}
		if err != nil {
			return "", err
		}
		c.text = append(c.text, b)
		if b == '"' {
			break
		}
		if b == '\\' || b < ' ' || b >= utf8.RuneSelf {
			plain = false
		}
		if b == '\\' {
			if b, err = c.in.ReadByte(); err != nil {
				return "", c.mistake(row, "is cut off")
			}
			c.text = append(c.text, b)
		}
		if len(c.text) > 6*sheaf.MaxRowKey { // each byte of a value may be written as \u00XX
			return "", longRow(row)
		}
	}
	if c.size += len(c.text); c.size > smallTable && !c.counted {
		if err := c.large(); err != nil {
			return "", err
		}
		c.counted = true
	}
	if plain {
		return string(c.text[1 : len(c.text)-1]), nil
	}
	var s string
	if !utf8.Valid(c.text) {
		return "", c.mistake(row, "is not valid UTF-8")
	}
	if escape := rows.LoneSurrogate(c.text); escape != "" {
		return "", c.mistake(row, "has the lone surrogate "+escape+", which is not UTF-8 text")
	}
	if err := json.Unmarshal(c.text, &s); err != nil {
		return "", c.mistake(row, "has an invalid text: "+err.Error())
	}
	return s, nil
}

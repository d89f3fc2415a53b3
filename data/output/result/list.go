package result

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

const listName = "manifest.json"

// header is the first line of manifest.json, without the key of the files.
type header struct {
	Run           sheaf.RunID `json:"run"`
	Incomplete    bool        `json:"incomplete,omitempty"` // see [Source], like the next one
	NoneSucceeded bool        `json:"none_succeeded,omitempty"`
	BareOutputs   []string    `json:"bare_outputs,omitempty"`
	BareTable     bool        `json:"bare_table,omitempty"` // results.csv is beside them
}

// topLevel returns the names that the result may have in its directory, except for its list.
func (h *header) topLevel() []string {
	if h.BareTable {
		return append(slices.Clip(h.BareOutputs), outcomesName)
	} else if h.BareOutputs != nil {
		return h.BareOutputs
	}
	return topLevel
}

// holdsOutputs reports whether a name of topLevel is a directory with files of outputs.
func (h *header) holdsOutputs(name string) bool {
	return slices.Contains(h.BareOutputs, name) || h.BareOutputs == nil && name == outputsDir
}

const (
	// filesKey ends the first line of manifest.json.
	filesKey = `,"files":[`
	// partsKey begins the last field of a joined file.
	partsKey = `,"parts":[`
)

// entry is a file in manifest.json. A file from a single partition has Partition and Attempt; a joined one has parts.
type entry struct {
	Path    string `json:"path,omitempty"`
	PathB64 []byte `json:"path_b64,omitempty"` // replaces the path if that is not UTF-8
	// Original is the path in the result, if the file has another name here.
	Original    string  `json:"original,omitempty"`
	OriginalB64 []byte  `json:"original_b64,omitempty"`
	Size        int64   `json:"size"`
	SHA256      string  `json:"sha256,omitempty"`
	Missing     int64   `json:"missing,omitempty"` // bytes missing from a log; a line in it marks the gap
	Link        string  `json:"link,omitempty"`
	LinkB64     []byte  `json:"link_b64,omitempty"`
	Partition   *int    `json:"partition,omitempty"`
	Attempt     *uint32 `json:"attempt,omitempty"`

	// These are set in a bucket. PartsSHA256 identifies the content of a joined file before it is read.
	ETag        string `json:"etag,omitempty"`
	PartsSHA256 string `json:"parts_sha256,omitempty"`
	// The parts follow, see [piece].
}

type partEntry struct {
	Partition int    `json:"partition"`
	Attempt   uint32 `json:"attempt"`
	Size      int64  `json:"size"`
	SHA256    string `json:"sha256"`           // of the partition's file
	Offset    int64  `json:"offset,omitempty"` // see [sheaf.Part], like the next one
	Newline   bool   `json:"newline,omitempty"`
}

func (e *entry) setOrigin(partition int, attempt uint32) {
	e.Partition, e.Attempt = &partition, &attempt
}

// list writes manifest.json incrementally: one JSON document with a line per file.
type list struct {
	f      *os.File
	buf    *bufio.Writer
	line   bytes.Buffer
	n      int
	nested int // of those, the files in directories
}

func newList(root *os.Root, h header) (*list, error) {
	f, err := root.OpenFile(listName, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return nil, err
	}
	return beginList(f, h)
}

// beginList writes the first line of a list to an empty file.
func beginList(f *os.File, h header) (*list, error) {
	l := &list{f: f, buf: bufio.NewWriterSize(f, 64<<10)}
	head, err := json.Marshal(h)
	if err == nil {
		_, err = l.buf.WriteString(strings.TrimSuffix(string(head), "}") + filesKey)
	}
	return l, err
}

// addOutput adds a file of an output, with the partitions that have written it.
func (l *list) addOutput(name string, e entry, line *output.Line) error {
	if line.Count > 1 {
		return l.add(name, e, line.Each)
	}
	if err := line.Each(func(p sheaf.Part) error { e.setOrigin(p.Partition, p.Attempt); return nil }); err != nil {
		return err
	}
	return l.add(name, e, nil)
}

// add adds a file. parts, if not nil, iterates over its parts.
func (l *list) add(name string, e entry, parts func(func(sheaf.Part) error) error) error {
	e.Path = name
	if !utf8.ValidString(name) {
		e.Path, e.PathB64 = "", []byte(name)
	}
	if !utf8.ValidString(e.Original) {
		e.Original, e.OriginalB64 = "", []byte(e.Original)
	}
	if !utf8.ValidString(e.Link) {
		e.Link, e.LinkB64 = "", []byte(e.Link)
	}
	l.line.Reset()
	l.n++
	if strings.Contains(name, "/") {
		l.nested++
	}
	if l.n > 1 {
		l.line.WriteByte(',')
	}
	l.line.WriteByte('\n')
	enc := json.NewEncoder(&l.line)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(e); err != nil {
		return err
	}
	l.line.Truncate(l.line.Len() - 1) // remove the encoder's newline
	if parts == nil {
		_, err := l.buf.Write(l.line.Bytes())
		return err
	}
	l.line.Truncate(l.line.Len() - 1) // remove the closing brace
	if _, err := l.buf.Write(l.line.Bytes()); err != nil {
		return err
	}
	separator := partsKey
	err := parts(func(p sheaf.Part) error {
		b, err := json.Marshal(partEntry{p.Partition, p.Attempt, p.Size, p.SHA256, p.Offset, p.Newline})
		if err == nil {
			_, err = l.buf.WriteString(separator)
		}
		if err == nil {
			_, err = l.buf.Write(b)
		}
		separator = ","
		return err
	})
	if err == nil {
		_, err = l.buf.WriteString("]}")
	}
	return err
}

func (l *list) finish() error {
	if _, err := l.buf.WriteString("\n]}\n"); err != nil {
		return err
	}
	return l.buf.Flush()
}

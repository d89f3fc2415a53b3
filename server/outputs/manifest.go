package outputs

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// maxLinePrefix is how much of a line is searched for its path. It exceeds the JSON form of the longest path, which takes up
// to six bytes for each of its 4096.
const maxLinePrefix = 64 << 10

// FileVisitor receives the results, in the order of the manifest.
type FileVisitor struct {
	// File starts a file. Its Parts are not set.
	File func(f sheaf.File) error
	// Part is a part of the file that started last.
	Part func(p sheaf.Part) error
}

// FindFiles searches a merged manifest for a path of an output. It reports the file there, or all files below the
// directory there. The path "" stands for the whole output.
func FindFiles(manifest io.Reader, output, path string, found FileVisitor) error {
	in := bufio.NewReaderSize(manifest, maxLinePrefix)
	file, below := linePrefixes(output, path)
	encoded := append(outputPrefix(output), `,"path_b64":`...)
	for {
		begin, err := in.ReadSlice('\n')
		whole := err == nil
		switch {
		case errors.Is(err, io.EOF) && len(begin) == 0:
			return nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull) && !errors.Is(err, io.EOF):
			return fmt.Errorf("read the merged manifest: %w", err)
		}
		exact := bytes.HasPrefix(begin, file)
		if !exact && !bytes.HasPrefix(begin, below) && !bytes.HasPrefix(begin, encoded) {
			if !whole {
				err = skipLine(in)
			}
		} else {
			rest := &lineReader{in: in, ended: whole}
			err = decodeLine(io.MultiReader(bytes.NewReader(bytes.Clone(begin)), rest), func(p string) bool {
				return exact || isBelow(p, path)
			}, found)
			if err == nil {
				err = rest.skip()
			}
			if exact && err == nil {
				return nil
			}
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
}

// isBelow reports whether a file is at the path or under the directory there.
func isBelow(file, path string) bool {
	return path == "" || subpath.Within(file, path)
}

// outputPrefix returns the beginning of an output's lines.
func outputPrefix(output string) []byte {
	b := sheaf.File{Output: output}.AppendJSON(nil)
	return b[:bytes.Index(b, []byte(`,"path":`))]
}

// linePrefixes returns the beginning of the line for a file at path, and of the lines for files below it. Quotes within
// names are escaped, so that the next key shows where to cut.
func linePrefixes(output, path string) (file, below []byte) {
	cut := func(p string) []byte {
		b := sheaf.File{Output: output, Path: p}.AppendJSON(nil)
		return b[:bytes.Index(b, []byte(`,"size":`))]
	}
	if path == "" {
		return []byte("\n"), outputPrefix(output) // no line begins with a newline
	}
	below = cut(path + "/")
	return cut(path), below[:len(below)-1]
}

// decodeLine decodes one line piece by piece.
func decodeLine(in io.Reader, wanted func(path string) bool, found FileVisitor) error {
	dec := json.NewDecoder(in)
	var f sheaf.File
	var b64 struct{ path, link, header []byte }
	started := false
	begin := func() error {
		if started {
			return nil
		}
		started = true
		if b64.path != nil {
			f.Path = string(b64.path)
		}
		if b64.link != nil {
			f.Link = string(b64.link)
		}
		if b64.header != nil {
			f.Header = string(b64.header)
		}
		if !wanted(f.Path) {
			return errSkipLine
		}
		return found.File(f)
	}
	err := decodeObject(dec, func(key string) error {
		switch key {
		case "output":
			return dec.Decode(&f.Output)
		case "path":
			return dec.Decode(&f.Path)
		case "path_b64":
			return dec.Decode(&b64.path)
		case "size":
			return dec.Decode(&f.Size)
		case "sha256":
			return dec.Decode(&f.SHA256)
		case "mode":
			return dec.Decode(&f.Mode)
		case "modified":
			return dec.Decode(&f.Modified)
		case "no_newline":
			return dec.Decode(&f.NoNewline)
		case "link":
			return dec.Decode(&f.Link)
		case "link_b64":
			return dec.Decode(&b64.link)
		case "header":
			return dec.Decode(&f.Header)
		case "header_b64":
			return dec.Decode(&b64.header)
		case "parts":
			if err := begin(); err != nil {
				return err
			}
			return decodeParts(dec, found.Part)
		}
		var other json.RawMessage
		return dec.Decode(&other)
	})
	if err == nil {
		err = begin() // a link has no parts
	}
	switch {
	case errors.Is(err, errSkipLine):
		return nil
	case errors.Is(err, io.EOF):
		return errTruncated
	}
	return err
}

// errTruncated reports that the manifest ends within a line.
var errTruncated = fmt.Errorf("read the merged manifest: %w", io.ErrUnexpectedEOF)

// errSkipLine stops the reading of a line that belongs to another file.
var errSkipLine = errors.New("another file")

// decodeObject reads the braces and keys of an object, and calls value to read each value.
func decodeObject(dec *json.Decoder, value func(key string) error) error {
	if _, err := dec.Token(); err != nil {
		return fmt.Errorf("read the merged manifest: %w", err)
	}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return fmt.Errorf("read the merged manifest: %w", err)
		}
		name, _ := key.(string)
		if err := value(name); err != nil {
			return err
		}
	}
	_, err := dec.Token()
	return err
}

func decodeParts(dec *json.Decoder, each func(sheaf.Part) error) error {
	if _, err := dec.Token(); err != nil {
		return fmt.Errorf("read the merged manifest: %w", err)
	}
	for dec.More() {
		var p sheaf.Part
		if err := dec.Decode(&p); err != nil {
			return fmt.Errorf("read the merged manifest: %w", err)
		}
		if err := each(p); err != nil {
			return err
		}
	}
	_, err := dec.Token()
	return err
}

// lineReader reads the rest of a line.
type lineReader struct {
	in    *bufio.Reader
	rest  []byte // read, but not passed on yet
	ended bool
}

// Read implements io.Reader. It returns io.EOF at the end of the line.
func (l *lineReader) Read(b []byte) (int, error) {
	for len(l.rest) == 0 {
		if l.ended {
			return 0, io.EOF
		}
		var err error
		l.rest, err = l.in.ReadSlice('\n')
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case err == nil || errors.Is(err, io.EOF):
			l.ended = true
		default:
			return 0, err
		}
	}
	n := copy(b, l.rest)
	l.rest = l.rest[n:]
	return n, nil
}

func (l *lineReader) skip() error {
	if l.ended {
		return nil
	}
	return skipLine(l.in)
}

// skipLine reads to the end of the line.
func skipLine(in *bufio.Reader) error {
	for {
		if _, err := in.ReadSlice('\n'); !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
}

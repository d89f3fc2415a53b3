package result

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/deliver"
)

const (
	// retiringList is the name of manifest.json while the files that it lists are being removed.
	retiringList = ".sheaf-retiring.json"
	// legacyList is that name in versions up to 0.2.
	legacyList = ".previous.json"
	// maxListLine limits the bytes read of a line in a list: three paths of maximum length, all escaped. Only the parts of a joined
	// file make a line longer.
	maxListLine = 128 << 10
)

// priorResult is a result that was written earlier, as its list describes it.
type priorResult struct {
	header
	root    *os.Root
	list    string // path of the list in root
	modTime time.Time
	edited  bool // the list has lines that this package did not write; valid after each
}

// findPrior returns the result in a directory of root, or nil if there is none.
func findPrior(root *os.Root, dir string) (*priorResult, error) {
	if !isRealDir(root, dir) {
		return nil, nil
	}
	for _, name := range []string{listName, retiringList, legacyList} {
		if e, err := readPrior(root, path.Join(dir, name)); e != nil || err != nil {
			return e, err
		}
	}
	return nil, nil
}

// readPrior reads the first line of a list. It returns nil if the file does not exist, or is not a list.
func readPrior(root *os.Root, list string) (*priorResult, error) {
	info, err := lstat(root, list)
	if info == nil || !info.Mode().IsRegular() {
		return nil, err
	}
	line, err := firstLine(root, list)
	if err != nil {
		return nil, err
	}
	h, ok := parseHeader(line)
	if !ok {
		return nil, nil
	}
	return &priorResult{header: h, root: root, list: list, modTime: info.ModTime()}, nil
}

// firstLine returns the first line of a file with its newline, up to maxListLine bytes.
func firstLine(root *os.Root, name string) ([]byte, error) {
	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	line, err := bufio.NewReader(io.LimitReader(f, maxListLine)).ReadBytes('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return line, err
}

func parseHeader(line []byte) (h header, ok bool) {
	head, ok := bytes.CutSuffix(line, []byte(filesKey+"\n"))
	ok = ok && bytes.HasPrefix(head, []byte(`{"run":"`)) && json.Unmarshal(append(head, '}'), &h) == nil
	return h, ok
}

// dir returns the directory of the result in root.
func (e *priorResult) dir() string { return path.Dir(e.list) }

// each calls fn for each listed file, with its path in the result. With topOnly, it skips files in directories.
func (e *priorResult) each(topOnly bool, fn func(name string, listed entry) error) error {
	f, err := e.root.Open(e.list)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewReaderSize(f, maxListLine)
	for n, hasTable := 0, false; ; n++ {
		line, err := readListLine(lines)
		switch {
		case err != nil && !errors.Is(err, io.EOF):
			return err
		case len(line) == 0 && !hasTable && e.hasLegacyTable():
			return fn(outcomesName, entry{Size: unknownSize})
		case len(line) == 0:
			return nil
		case n == 0, string(line) == "]}\n", topOnly && bytes.IndexByte(line, '/') >= 0:
			continue
		}
		name, listed, ok := e.parseEntry(line)
		if !ok {
			e.edited = true
			continue
		}
		hasTable = hasTable || name == outcomesName
		if err := fn(name, listed); err != nil {
			return err
		}
	}
}

// readListLine returns the next line, as far as it fits into the reader's buffer.
func readListLine(lines *bufio.Reader) ([]byte, error) {
	line, err := lines.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		line = bytes.Clone(line)
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = lines.ReadSlice('\n')
		}
	}
	return line, err
}

// parseEntry parses a line of a list, which may be cut within its parts. It rejects names that no result contains.
func (h *header) parseEntry(line []byte) (name string, e entry, ok bool) {
	if head, _, joined := bytes.Cut(line, []byte(partsKey)); joined {
		line = append(head, '}')
	}
	if json.Unmarshal(bytes.TrimRight(line, ",\n"), &e) != nil || e.Size < 0 {
		return "", e, false
	}
	name, e.Link = cmp.Or(e.Path, string(e.PathB64)), cmp.Or(e.Link, string(e.LinkB64))
	top, _, nested := strings.Cut(name, "/")
	return name, e, name == path.Clean(name) && slices.Contains(h.topLevel(), top) &&
		nested == (h.holdsOutputs(top) || top == partitionsDir)
}

// unknownSize is the size in the entry of a results.csv that versions up to 0.2 wrote: their lists omit it.
const unknownSize = -1

// legacyTableDelay is how long after the list those versions finished the table. A later change counts as an edit.
const legacyTableDelay = 100 * time.Millisecond

// hasLegacyTable reports whether the result has a results.csv whose last column is that of a table of outcomes.
func (e *priorResult) hasLegacyTable() bool {
	name := path.Join(e.dir(), outcomesName)
	if info, _ := lstat(e.root, name); info == nil || !info.Mode().IsRegular() {
		return false
	}
	line, err := firstLine(e.root, name)
	return err == nil && bytes.Contains(line, []byte("exit_code,")) && bytes.HasSuffix(line, []byte("last_line\n"))
}

// lstat returns nil, and no error, for a file that does not exist.
func lstat(root deliver.FS, name string) (fs.FileInfo, error) {
	info, err := root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return info, err
}

// isRealDir reports whether a path is a directory, and passes through no link.
func isRealDir(root deliver.FS, dir string) bool {
	if dir == "." {
		return true
	}
	if !isRealDir(root, path.Dir(dir)) {
		return false
	}
	info, err := root.Lstat(dir)
	return err == nil && info.IsDir()
}

package outdir

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/userfile"
)

// A trace shows which originals a task has consumed. But a task that is killed or retried has none, and neither has that of a plain run.
// So the files of all items are noted before the run, and one that is gone counts as consumed.

const (
	// itemsName is the file in a staging directory with a line for each partition. That has its items, othersMark, and its other files,
	// all in itemFormat. It is on disk because the next run cleans up after kill -9.
	itemsName  = "items"
	itemFormat = "%q %d %d %d "
	othersMark = "+"
)

// identity is what a file keeps when it is renamed, and loses when it is written.
type identity struct {
	inode          uint64
	size, modified int64
}

func identify(info fs.FileInfo) identity {
	return identity{userfile.Inode(info), info.Size(), info.ModTime().UnixNano()}
}

// Files yields paths that exist, with the results of Lstat.
type Files = iter.Seq2[string, fs.FileInfo]

// RecordItems notes the items of each partition, and the other files that its task may consume, before any task starts.
func (d *Dir) RecordItems(partitions int, find func(partition int) (items, others Files)) error {
	wd, err := os.Getwd()
	if err != nil {
		return err
	}
	return d.writeHidden(itemsName, func(f *os.File) error {
		w := bufio.NewWriter(f) // Flush returns its errors
		write := func(files Files, end string) {
			for path, info := range files {
				if !filepath.IsAbs(path) {
					path = join(wd, path)
				}
				id := identify(info)
				_, _ = fmt.Fprintf(w, itemFormat, path, id.inode, id.size, id.modified)
			}
			_, _ = w.WriteString(end)
		}
		for partition := range partitions {
			items, others := find(partition)
			write(items, othersMark)
			write(others, "\n")
		}
		return w.Flush()
	})
}

// Consumption is what the trace of a task shows.
type Consumption struct {
	Originals  []string // absolute paths
	IsComplete bool     // the trace has no gap, and no other attempt has run
}

// NoteTrace must precede the Commit, Seal or Discard of a partition that has a trace.
func (d *Dir) NoteTrace(partition int, c Consumption) {
	r := &d.rescuer
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.traces == nil {
		r.traces = map[int]Consumption{}
	}
	r.traces[partition] = c
}

func (d *Dir) forgetTrace(partition int) {
	d.rescuer.mu.Lock()
	defer d.rescuer.mu.Unlock()
	delete(d.rescuer.traces, partition)
}

// hasConsumed reports whether the files that a partition has written below root may be only copies.
func (d *Dir) hasConsumed(partition int, root string, files []string) (bool, error) {
	if len(files) == 0 {
		return false, nil
	}
	r := &d.rescuer
	r.mu.Lock()
	defer r.mu.Unlock()
	gone, err := r.goneItems(partition)
	return len(gone) > 0 || slices.ContainsFunc(files, func(name string) bool { return r.isOlder(join(root, name)) }), err
}

// isOlder reports whether a staged file existed before the run, and has no other name. A task has then moved it there.
func (r *rescuer) isOlder(path string) bool {
	if r.born == 0 {
		r.born, _ = Birth(r.staging)
	}
	born, linked := Birth(path)
	return born != 0 && born < r.born && !linked
}

// goneItems returns the files that a partition may have consumed. Those that only its trace shows have no identity.
func (r *rescuer) goneItems(partition int) (map[string]identity, error) {
	trace, gone := r.traces[partition], map[string]identity{}
	for _, path := range trace.Originals {
		gone[path] = identity{}
	}
	line, err := r.readLine(partition)
	others, hasOthers := strings.CutPrefix(addGone(gone, line), othersMark)
	if hasOthers && (!trace.IsComplete || len(gone) > 0) {
		addGone(gone, others)
	}
	return gone, err
}

// addGone adds the consumed files among the entries at the start of a line, and returns what follows those.
func addGone(gone map[string]identity, line string) (rest string) {
	for {
		quoted, err := strconv.QuotedPrefix(line)
		fields := strings.SplitN(line[len(quoted):], " ", 5)
		if err != nil || len(fields) < 5 {
			return line
		}
		path, _ := strconv.Unquote(quoted) // it is valid
		var id identity                    // with invalid numbers, the file only does not move back
		id.inode, _ = strconv.ParseUint(fields[1], 10, 64)
		id.size, _ = strconv.ParseInt(fields[2], 10, 64)
		id.modified, _ = strconv.ParseInt(fields[3], 10, 64)
		if isConsumed(path, id) {
			gone[path] = id
		}
		line = fields[4]
	}
}

// readLine returns the line of a partition in itemsName, or "".
func (r *rescuer) readLine(partition int) (string, error) {
	f, err := os.Open(join(r.staging, itemsName))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	if r.ends == nil {
		if r.ends, err = lineOffsets(f); err != nil {
			return "", err
		}
	}
	if partition+1 >= len(r.ends) {
		return "", nil
	}
	line := make([]byte, r.ends[partition+1]-r.ends[partition])
	_, err = f.ReadAt(line, r.ends[partition])
	return string(line), err
}

// lineOffsets returns 0, and the offset after each line.
func lineOffsets(r io.Reader) ([]int64, error) {
	offsets, lines := []int64{0}, bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		offsets = append(offsets, offsets[len(offsets)-1]+int64(len(line)))
		if errors.Is(err, io.EOF) {
			return offsets, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// isConsumed reports whether a path no longer exists, or was written and is empty.
func isConsumed(path string, before identity) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return true
	}
	return info.Mode().IsRegular() && info.Size() == 0 && identify(info) != before
}

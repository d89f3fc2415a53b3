package outdir

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/inode"
)

// A trace shows which originals a task has consumed. But a task that is killed or retried has none, and neither has that of a plain run.
// So the files of all items are noted before the run, and one that is gone counts as consumed.

const (
	// itemsName is the file in a staging directory with a line for each partition: its items in itemFormat, othersMark, its other files in
	// that format, and the numbers of ItemFiles.SharesWith. It is on disk because the next run cleans up after kill -9.
	itemsName  = "items"
	itemFormat = "%q %d %d %d "
	othersMark = "+"
	// maxSharedLines bounds the parsed lines that are kept because many partitions refer to them, to some 20 MB.
	maxSharedLines = 64
)

// identity is what a file keeps when it is renamed, and loses when it is written.
type identity struct {
	inode          uint64
	size, modified int64
}

func identify(info fs.FileInfo) identity {
	return identity{inode.Of(info).Number, info.Size(), info.ModTime().UnixNano()}
}

// ItemFiles are the paths that the task of a partition may consume.
type ItemFiles struct {
	Items      []FoundFile // its values that are paths
	Others     []FoundFile // the files and directories below those, and the ones that the command derives from them
	SharesWith []int       // earlier partitions whose Others count for this one too
}

// FoundFile is a path with the result of Lstat.
type FoundFile struct {
	path string
	id   identity
}

// Found returns a FoundFile.
func Found(path string, info fs.FileInfo) FoundFile { return FoundFile{path, identify(info)} }

// RecordItems notes the files of each partition, before any task starts.
func (d *Dir) RecordItems(partitions int, find func(partition int) ItemFiles) error {
	wd, err := os.Getwd()
	if err != nil {
		return err
	}
	d.rescuer.sharesDir = map[int]bool{}
	return d.writeHidden(itemsName, func(f *os.File) error {
		w := bufio.NewWriter(f) // Flush returns its errors
		write := func(files []FoundFile) {
			for _, file := range files {
				if !filepath.IsAbs(file.path) {
					file.path = join(wd, file.path)
				}
				_, _ = fmt.Fprintf(w, itemFormat, file.path, file.id.inode, file.id.size, file.id.modified)
			}
		}
		for partition := range partitions {
			files := find(partition)
			write(files.Items)
			_, _ = w.WriteString(othersMark)
			write(files.Others)
			for _, other := range files.SharesWith {
				_, _ = fmt.Fprint(w, other, " ")
				d.rescuer.sharesDir[partition], d.rescuer.sharesDir[other] = true, true
			}
			_ = w.WriteByte('\n')
		}
		return w.Flush()
	})
}

// parseItemFiles reverses RecordItems for one line.
func parseItemFiles(line string) (files ItemFiles) {
	files.Items, line = parseFound(line)
	files.Others, line = parseFound(strings.TrimPrefix(line, othersMark))
	for field := range strings.FieldsSeq(line) {
		if other, err := strconv.ParseUint(field, 10, 31); err == nil {
			files.SharesWith = append(files.SharesWith, int(other))
		}
	}
	return files
}

// parseFound returns the entries at the start of a line, and what follows them.
func parseFound(line string) (files []FoundFile, rest string) {
	for {
		quoted, err := strconv.QuotedPrefix(line)
		fields := strings.SplitN(line[len(quoted):], " ", 5)
		if err != nil || len(fields) < 5 {
			return files, line
		}
		var f FoundFile // with invalid numbers, it counts as changed
		f.path, _ = strconv.Unquote(quoted)
		f.id.inode, _ = strconv.ParseUint(fields[1], 10, 64)
		f.id.size, _ = strconv.ParseInt(fields[2], 10, 64)
		f.id.modified, _ = strconv.ParseInt(fields[3], 10, 64)
		files, line = append(files, f), fields[4]
	}
}

// readFiles returns the Items of a partition and, if requested, all Others that count for it.
func (r *rescuer) readFiles(partition int, withOthers bool) (files ItemFiles, err error) {
	line, err := r.readLine(partition)
	if !withOthers {
		files.Items, _ = parseFound(line)
		r.moved.apply(files.Items)
		return files, err
	}
	files = parseItemFiles(line)
	r.moved.apply(files.Items)
	r.moved.apply(files.Others)
	if r.sharedFiles == nil || len(r.sharedFiles) > maxSharedLines {
		r.sharedFiles = map[int][]FoundFile{}
	}
	for _, other := range files.SharesWith {
		if r.sharedFiles[other] == nil {
			if line, err = r.readLine(other); err != nil {
				break
			}
			r.sharedFiles[other] = parseItemFiles(line).Others
			r.moved.apply(r.sharedFiles[other])
		}
		files.Others = append(files.Others, r.sharedFiles[other]...)
	}
	return files, err
}

// windowMargin is how much is read around a line. Partitions end roughly in order.
const windowMargin = 64 << 10

// readLine returns the line of a partition in itemsName, or "".
func (r *rescuer) readLine(partition int) (string, error) {
	if partition+1 < len(r.ends) {
		if from, to := r.ends[partition]-r.windowAt, r.ends[partition+1]-r.windowAt; from >= 0 && to <= int64(len(r.window)) {
			return string(r.window[from:to]), nil
		}
	}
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
	from, to := max(r.ends[partition]-windowMargin, 0), min(r.ends[partition+1]+windowMargin, r.ends[len(r.ends)-1])
	window := make([]byte, to-from)
	if _, err := f.ReadAt(window, from); err != nil {
		return "", err
	}
	r.window, r.windowAt = window, from
	return r.readLine(partition)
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

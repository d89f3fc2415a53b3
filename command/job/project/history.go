package project

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/inode"
)

const (
	historyFile = "results"
	recordBytes = 16
	// maxRecords bounds the history to some 150 MB of memory. The older half of a longer one is forgotten.
	maxRecords = 4 << 20
)

// History remembers which files the runs in a directory have returned. Each record is a hash of a file's path, size and modification
// time, and its author, so a file that the user edits has no author. A second record has only the path, and a third identifies the file
// after a rename. Commands append to it concurrently. A nil History is empty.
type History struct {
	records map[uint64]Author
	file    *os.File
}

// Author identifies the partition that has written all of a file. It is 0 if there is none.
type Author uint64

// NewAuthor returns the author for a command and the values of a partition's items.
func NewAuthor(command, values []string) Author {
	return Author(xxh3.HashStringSeed(strings.Join(values, "\x00"), xxh3.HashString(strings.Join(command, "\x00"))))
}

// HasWritten reports whether a task of the same command and items has written all of a file.
func (h *History) HasWritten(author Author, p string, info fs.FileInfo) bool {
	earlier, _ := h.Find(p, info)
	return author != 0 && earlier == author
}

// FollowRename gives the state directory dir the history that the working directory had under another name. index is a directory that
// all working directories share. Errors are ignored, as in Add.
func FollowRename(dir, index string) {
	info, err := os.Stat(".")
	if err != nil || inode.Of(info).Number == 0 {
		return
	}
	cwd, _ := os.Getwd()
	note := filepath.Join(index, fmt.Sprint(inode.Of(info).Number))
	data, _ := os.ReadFile(note)
	if oldDir, oldCwd, ok := strings.Cut(string(data), "\x00"); ok && oldDir != dir {
		if old, err := os.Stat(oldCwd); err != nil || inode.Of(old).Number != inode.Of(info).Number { // else it is on another file system
			_ = os.Link(filepath.Join(oldDir, historyFile), filepath.Join(dir, historyFile))
		}
	}
	_ = os.WriteFile(note, []byte(dir+"\x00"+cwd), 0o600)
}

// OpenHistory reads the history in a directory, which the caller has locked for the duration of the call.
func OpenHistory(dir string) (*History, error) {
	name := filepath.Join(dir, historyFile)
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	h := &History{records: map[uint64]Author{}, file: file}
	data, err := os.ReadFile(name)
	end := len(data) / recordBytes * recordBytes
	needsRewrite := end < len(data) || end > maxRecords*recordBytes // it is incomplete, or too long
	if err == nil && needsRewrite {
		data = data[max(end-maxRecords/2*recordBytes, 0):end]
		err = os.WriteFile(name, data, 0o600)
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	for ; len(data) > 0; data = data[recordBytes:] {
		h.records[binary.LittleEndian.Uint64(data)] = Author(binary.LittleEndian.Uint64(data[8:]))
	}
	return h, nil
}

func record(p string, info fs.FileInfo) uint64 {
	return xxh3.HashStringSeed(p, uint64(info.ModTime().UnixNano())^uint64(info.Size())<<32)
}

// identity is the record of a file under any name.
func identity(info fs.FileInfo) uint64 {
	return record(fmt.Sprint("\x00", inode.Of(info).Number), info)
}

// wasRenamed reports whether a run has returned a file under another path. If so, it counts as returned at this one from now on.
func (h *History) wasRenamed(p string, info fs.FileInfo) (found bool) {
	if !h.isEmpty() {
		if _, found = h.records[identity(info)]; found {
			h.Add(p, info, 0)
		}
	}
	return found
}

func (h *History) isEmpty() bool { return h == nil || len(h.records) == 0 }

// hasPath reports whether a run has returned a file at a path, whatever has happened to it since.
func (h *History) hasPath(p string) (found bool) {
	if h != nil {
		_, found = h.records[xxh3.HashString(p)]
	}
	return found
}

// Find reports whether a run has returned a file as it is now, and who has written all of it.
func (h *History) Find(p string, info fs.FileInfo) (author Author, found bool) {
	if !h.isEmpty() && !info.IsDir() {
		author, found = h.records[record(p, info)]
	}
	return author, found
}

// Add records a file that has been returned.
func (h *History) Add(p string, info fs.FileInfo, author Author) {
	if h != nil {
		data := binary.LittleEndian.AppendUint64(nil, record(p, info))
		for _, n := range []uint64{uint64(author), xxh3.HashString(p), 0, identity(info), 0} {
			data = binary.LittleEndian.AppendUint64(data, n)
		}
		_ = durable.Append(h.file, data) // without it, the file counts as the user's
	}
}

// Close closes the history.
func (h *History) Close() {
	if h != nil {
		_ = h.file.Close() // as in Add
	}
}

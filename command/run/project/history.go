package project

import (
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"
)

const (
	historyFile = "returned"
	recordBytes = 8
	// maxRecords bounds the history to some 100 MB of memory. The older half of a longer one is forgotten.
	maxRecords = 4 << 20
)

// History remembers which files the runs in a directory have returned. Each record is a hash of a file's path, size and modification
// time, so a file that the user edits becomes the user's. Commands append to it concurrently. A nil History is empty.
type History struct {
	records map[uint64]struct{}
	file    *os.File
}

// OpenHistory reads the history in a directory, which the caller has locked for the duration of the call.
func OpenHistory(dir string) (*History, error) {
	name := filepath.Join(dir, historyFile)
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	h := &History{records: map[uint64]struct{}{}, file: file}
	data, err := os.ReadFile(name)
	if end := len(data) / recordBytes * recordBytes; err == nil && (end < len(data) || end > maxRecords*recordBytes) {
		data = data[max(end-maxRecords/2*recordBytes, 0):end]
		err = os.WriteFile(name, data, 0o600)
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	for ; len(data) > 0; data = data[recordBytes:] {
		h.records[binary.LittleEndian.Uint64(data)] = struct{}{}
	}
	return h, nil
}

func record(p string, info fs.FileInfo) uint64 {
	return xxh3.HashStringSeed(p, uint64(info.ModTime().UnixNano())^uint64(info.Size())<<32)
}

func (h *History) has(p string, info fs.FileInfo) bool {
	if h == nil {
		return false
	}
	_, found := h.records[record(p, info)]
	return found
}

func (h *History) add(p string, info fs.FileInfo) {
	if h != nil {
		_, _ = h.file.Write(binary.LittleEndian.AppendUint64(nil, record(p, info))) // without it, the file travels with later runs
	}
}

// Close closes the history.
func (h *History) Close() {
	if h != nil {
		_ = h.file.Close() // as in add
	}
}

package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/durable"
)

// linkedName is the file of a run with a line for each [LinkedFile]. A later line replaces those about the same file. It is never synced:
// without its line, an edited file is only found later, by its next reader.
const linkedName = "linked.jsonl"

// LinkedFile is a file of an output that may have a hard link in a directory of the user, who can then edit it.
type LinkedFile struct {
	Partition int    `json:"partition"`
	Attempt   uint32 `json:"attempt"`
	Output    string `json:"output"`
	Path      []byte `json:"path"`
	Size      int64  `json:"size"`
	SHA256    string `json:"sha256"`
	Key       uint64 `json:"key"` // with which it was last known to be right; 0 if there is none
}

func (f LinkedFile) appendLine(b []byte) []byte {
	line, _ := json.Marshal(f)              // it has only strings and numbers
	return append(append(b, '\n'), line...) // the line before may be torn
}

// NoteLinked adds or replaces the note about a file.
func (r *Run) NoteLinked(f LinkedFile) error {
	file, err := os.OpenFile(filepath.Join(r.dir, linkedName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(f.appendLine(nil))
	return errors.Join(err, file.Close())
}

// Linked returns the notes about the run's files.
func (r *Run) Linked() ([]LinkedFile, error) {
	data, err := os.ReadFile(filepath.Join(r.dir, linkedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	type name struct {
		Key
		output, path string
	}
	var list []LinkedFile
	seen := map[name]bool{}
	for _, line := range slices.Backward(bytes.Split(data, []byte("\n"))) {
		var f LinkedFile
		if json.Unmarshal(line, &f) != nil {
			continue
		}
		if n := (name{Key{f.Partition, f.Attempt}, f.Output, string(f.Path)}); !seen[n] {
			seen[n], list = true, append(list, f)
		}
	}
	slices.Reverse(list)
	return list, err
}

// SetLinked replaces all notes. It must not be called concurrently with NoteLinked.
func (r *Run) SetLinked(list []LinkedFile) error {
	var data []byte
	for _, f := range list {
		data = f.appendLine(data)
	}
	return durable.ReplaceWith(filepath.Join(r.dir, linkedName), bytes.NewReader(data), durable.Options{})
}

package store

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// HasFiles reports whether all files of a record are here, with their digests. A record outlives the files of a superseded copy. It writes
// what it reads to progress.
func (r *Run) HasFiles(rec Record, progress io.Writer) bool {
	m, err := output.Decode(rec.Manifest)
	if err != nil {
		return false
	}
	k := Key{rec.Partition, rec.Attempt}
	if r.PlacedAt(k) != "" {
		return true
	}
	for _, f := range m.Files {
		if f.Object == nil && !r.hasFile(k, f, progress) {
			return false
		}
	}
	return true
}

func (r *Run) hasFile(k Key, f sheaf.File, progress io.Writer) bool {
	if _, err := os.Lstat(filepath.Join(r.attemptDir("out", k), f.Output, f.Path)); err != nil || f.Link != "" {
		return err == nil
	}
	file, _, err := r.OpenWithSize(k, f.Output, f.Path)
	if err != nil {
		return false
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(sum, progress), file)
	return err == nil && hex.EncodeToString(sum.Sum(nil)) == f.SHA256
}

// HasLogs is like HasFiles, for the logs.
func (r *Run) HasLogs(ctx context.Context, rec Record, progress io.Writer) bool {
	for _, stderr := range []bool{false, true} {
		l, err := r.OpenLog(ctx, rec.Partition, rec.Attempt, stderr, false)
		if err != nil {
			return false
		}
		for err == nil {
			var p Piece
			p, err = l.Next()
			_, _ = progress.Write(p.Data)
		}
		if _ = l.Close(); !errors.Is(err, io.EOF) {
			return false
		}
	}
	return true
}

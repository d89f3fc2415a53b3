package outbucket

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// An upload replaces only what the same item has written. Any other object is first copied aside, by the service. Objects carry their
// origin as metadata, so that a machine without state knows it too.

const (
	itemKey, onlyCopyKey = "Sheaf-Item", "Sheaf-Only-Copy"
	// anyItem is the mark of rows, lines, batches and pieces. They may replace any output.
	anyItem = "any"
)

func metadata(s outdir.Sealed) map[string]string {
	marks := map[string]string{itemKey: cmp.Or(s.Item, anyItem)}
	if s.HasOnlyCopies {
		marks[onlyCopyKey] = "true"
	}
	return marks
}

// protect copies the object aside that a file is about to replace, unless nothing would be lost. open is nil if the file is not here.
func (b *Bucket) protect(ctx context.Context, s outdir.Sealed, f outdir.File, open func() (io.ReadCloser, error)) error {
	if b.isListed.Load() && b.Version(f.Name) == 0 || len(f.Name) > b.prefix.MaxName() || !utf8.ValidString(f.Name) {
		return nil
	}
	old, err := b.prefix.Find(ctx, f.Name)
	if old == nil {
		return err
	}
	item := old.Metadata[itemKey]
	isOwn := f.IsRecorded || item != "" && (s.Item == "" || item == s.Item) || old.IsOfTask && !f.IsOfOther
	mustStay := s.HasOnlyCopies || f.MustKeep || old.Metadata[onlyCopyKey] != ""
	if isOwn && !mustStay || old.Size == f.Size && hasETag(open, old.ETag) {
		return nil
	}
	if err := b.prefix.Copy(ctx, b.asideDir+f.Name, old.Original); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.replaced.Add(f.Name)
	return nil
}

// hasETag reports whether a content is known to be that of an object. Only one that was sent whole has its MD5 as the ETag.
func hasETag(open func() (io.ReadCloser, error), etag string) bool {
	if open == nil || strings.Contains(etag, "-") {
		return false
	}
	content, err := open()
	if err != nil { // the upload reports it
		return false
	}
	defer content.Close()
	sum := md5.New()
	_, err = io.Copy(sum, content)
	return err == nil && hex.EncodeToString(sum.Sum(nil)) == strings.Trim(etag, `"`)
}

func newAsideDir() string { return workdir.KeptDir + "/" + deliver.NewID() + "/" }

// Report returns the warning about the objects that were copied aside, if any. b may be nil.
func (b *Bucket) Report() []string {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.replaced.AppendTo(nil, "uploads have replaced objects that may exist nowhere else: %s\n"+
		"copies are kept in "+strings.ReplaceAll(phrase.Escape(b.URL(b.asideDir)), "%", "%%")+": remove what you do not need")
}

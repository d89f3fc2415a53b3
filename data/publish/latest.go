package publish

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Names at the top of a destination.
const (
	LatestName  = "latest.json"
	currentName = "current"
)

// Latest is the content of latest.json. Its paths are relative to that file.
type Latest struct {
	Format    int           `json:"format"`
	Run       sheaf.RunID   `json:"run"`
	Job       string        `json:"job"`
	Submitted time.Time     `json:"submitted"`
	Index     uint64        `json:"index"` // of the submission in the cluster's log, which orders the runs of one millisecond
	Params    *sheaf.Params `json:"params,omitempty"`
	Manifest  string        `json:"manifest"`
	Outputs   string        `json:"outputs"` // the directory that has a directory for each output, or the CAR file
}

// SetLatest makes latest.json name a run that [Finish] has published, unless it names a newer one. It is idempotent, and
// may run concurrently.
func SetLatest(ctx context.Context, p Destination, run sheaf.RunID, index uint64) error {
	manifest := path.Join(string(run), ManifestName)
	data, _, err := p.Get(ctx, manifest)
	if err != nil {
		return fmt.Errorf("read the manifest: %w", err)
	}
	m, err := decode(data)
	if err != nil {
		return err
	}
	own := Latest{Format: format, Run: run, Job: m.Job, Submitted: m.Submitted, Index: index, Params: m.Params, Manifest: manifest,
		Outputs: path.Join(attemptDir(run, m.Attempt), outputsName)}
	if m.Car != "" {
		own.Outputs = attemptDir(run, m.Attempt)
	}
	if data, err = json.MarshalIndent(own, "", "  "); err != nil {
		return fmt.Errorf("encode %s: %w", LatestName, err)
	}
	err = update(ctx, p, LatestName, append(data, '\n'), func(current []byte) error {
		other, err := decodeLatest(current)
		if err == nil && other.isNewer(own) {
			return ErrStale
		}
		return err
	})
	if err != nil && !errors.Is(err, ErrStale) {
		return err
	}
	if dir, ok := p.(*dirDestination); ok {
		return dir.linkCurrent(ctx)
	}
	return nil
}

// isNewer orders the runs of one job by their dates, and otherwise by their submission.
func (l Latest) isNewer(other Latest) bool {
	own, others := sheaf.Submission{Params: l.Params, Time: l.Submitted}, sheaf.Submission{Params: other.Params, Time: other.Submitted}
	if l.Job == other.Job && (own.HasLaterDate(others) || others.HasLaterDate(own)) {
		return own.HasLaterDate(others)
	}
	return cmp.Or(l.Submitted.Compare(other.Submitted), cmp.Compare(l.Index, other.Index)) > 0
}

func decodeLatest(data []byte) (l Latest, _ error) {
	if json.Unmarshal(data, &l) != nil || l.Format != format || l.Run == "" || !fs.ValidPath(l.Outputs) {
		return l, foreignError(LatestName)
	}
	return l, nil
}

func foreignError(name string) error {
	return sheaf.Conflict.Errorf("the existing %q is not from Sheaf", name).WithField("publish.latest").
		WithHint("rename it, or publish to a separate location")
}

// linkCurrent makes the link lead to the outputs that latest.json names. Each writer checks again after its change, so the last one leaves
// them equal.
func (d *dirDestination) linkCurrent(ctx context.Context) error {
	for linked := ""; ctx.Err() == nil; {
		data, _, err := d.Get(ctx, LatestName)
		if err != nil {
			return err
		}
		latest, err := decodeLatest(data)
		if err != nil || latest.Outputs == linked {
			return err
		}
		if info, err := d.root.Lstat(currentName); err == nil && info.Mode().Type() != fs.ModeSymlink {
			return foreignError(currentName)
		}
		if err := d.makeDirs(latest.Outputs); err != nil { // a result without files has none yet
			return err
		}
		if err := d.replaceLink(currentName, latest.Outputs); err != nil {
			return err
		}
		linked = latest.Outputs
	}
	return ctx.Err()
}

// replaceLink creates or replaces a link atomically. It does nothing on a file system without links, such as FAT.
func (d *dirDestination) replaceLink(name, target string) error {
	next := "." + name + ".new-" + rand.Text()
	err := d.root.Symlink(target, next)
	if hasNoLinks(err) {
		return nil
	}
	if err == nil {
		defer func() { _ = d.root.Remove(next) }() // gone after the rename
		err = d.root.Rename(next, name)
	}
	if err != nil {
		return fileError("link "+name, err)
	}
	return d.syncDir(".")
}

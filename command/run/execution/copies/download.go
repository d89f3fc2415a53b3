package copies

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// downloadStreams is how many files are downloaded concurrently, to hide the latency of small ones.
	downloadStreams = 16
	// maxChangesBytes limits the list of a task's links and empty directories.
	maxChangesBytes = 64 << 20
)

// download is the output of a partition on its way into place.
type download struct {
	record  api.Record
	changes sheaf.WorkspaceChanges
	files   []returned.File // those of {out} too
	errs    []error         // by file, or of the whole partition
	sent    []outdir.File   // the files of {out} that its node has sent to the bucket
	outDir  string          // where the directory of its {out} is below -o
}

// isUnavailable reports whether a later attempt at the download may succeed.
func (d *download) isUnavailable() bool {
	return slices.ContainsFunc(d.errs, func(err error) bool {
		return slices.Contains([]sheaf.Class{sheaf.Unavailable, sheaf.TimedOut, sheaf.TooMany, sheaf.NotFound}, sheaf.ClassOf(err))
	})
}

// attempt returns the attempt that has written the files. A download without a record has failed, and counts as that of e.
func (d *download) attempt(e api.Ended) uint32 { return cmp.Or(d.record.Attempt, e.Attempt) }

// discard removes the files that were not moved into place.
func (d *download) discard() {
	for _, f := range d.files {
		if f.Staged != "" {
			_ = os.Remove(f.Staged) // otherwise it goes with its directory
		}
	}
}

// downloader fetches the outputs of partitions into hidden directories.
type downloader struct {
	client     *api.Client
	run        string
	layout     layout
	out        *outdir.Dir // nil without -o
	scratch    *execution.Scratch
	exactModes bool           // tasks have the caller's umask
	maxBytes   int64          // of one call of fetchBatch, beyond its first partition
	direct     *directUploads // nil without -direct
	isFetching *atomic.Bool   // see [reporter]
}

// fetchBatch downloads the outputs of the first of some partitions that have succeeded, as many as fit. It waits for those that are
// unavailable as long as the run continues, because the run repeats a partition whose node is lost.
func (l downloader) fetchBatch(ctx context.Context, partitions []int) map[int]*download {
	downloads, pending := map[int]*download{}, slices.Clone(partitions)
	var retrier progress.Retrier
	for len(pending) > 0 {
		maps.Copy(downloads, l.fetch(ctx, pending))
		pending = slices.DeleteFunc(pending, func(i int) bool { return downloads[i] == nil || !downloads[i].isUnavailable() })
		if len(pending) == 0 {
			break
		}
		s, running := progress.RepeatLost(ctx, l.client, l.run)
		if running {
			retrier.Reset()
		}
		if s.Status == sheaf.RunCancelled || !retrier.Again(ctx) {
			break
		}
		for _, partition := range pending {
			downloads[partition].discard()
		}
	}
	return downloads
}

// fetch makes one attempt at downloading the outputs of partitions, in their order until it has maxBytes.
func (l downloader) fetch(ctx context.Context, partitions []int) map[int]*download {
	l.isFetching.Store(true)
	defer l.isFetching.Store(false)
	var ranges sheaf.Ranges
	for _, partition := range slices.Sorted(slices.Values(partitions)) {
		ranges = ranges.Add(partition)
	}
	downloads, complete := map[int]*download{}, map[int]bool{}
	err := l.client.Records(ctx, l.run, ranges, false, func(r api.Record) error {
		if d := downloads[r.Partition]; d != nil {
			d.record.Files = append(d.record.Files, r.Files...)
		} else {
			downloads[r.Partition] = &download{record: r}
		}
		complete[r.Partition] = !r.More
		return nil
	})
	var group errgroup.Group
	group.SetLimit(downloadStreams)
	var size int64
	for _, partition := range partitions {
		switch d := downloads[partition]; {
		case size >= l.maxBytes:
			delete(downloads, partition)
		case complete[partition] && d.record.ExitCode == 0:
			size += sheaf.StoredBytes(d.record.Files)
			l.start(ctx, &group, d)
		case complete[partition]:
			d.errs = []error{errors.New("the output was lost with its node, and the next attempt failed")}
		default:
			downloads[partition] = &download{errs: []error{cmp.Or[error](err, sheaf.Unavailable.New("the output was lost with its node"))}}
		}
	}
	_ = group.Wait() // each download has its errors
	return downloads
}

// openFunc opens a file of a partition at an offset.
type openFunc func(offset int64) (io.ReadCloser, error)

// start starts the downloads of a partition's files.
func (l downloader) start(ctx context.Context, group *errgroup.Group, d *download) {
	d.files = make([]returned.File, len(d.record.Files))
	d.errs = make([]error, len(d.record.Files))
	for i, f := range d.record.Files {
		if f.Output != changesOutput {
			continue
		}
		part := sheaf.Part{Partition: d.record.Partition, Attempt: d.record.Attempt, Size: f.Size, SHA256: f.SHA256}
		open := func(offset int64) (io.ReadCloser, error) {
			return l.client.File(ctx, l.run, part, f.Output, f.Path, offset)
		}
		if f.Path == sheaf.WorkspaceChangesFile {
			group.Go(func() error {
				d.errs[i] = readChanges(&d.changes, f, open)
				return nil
			})
			continue
		}
		if f.Object != nil {
			var sent outdir.File
			sent, d.errs[i] = l.direct.describe(d.record, f)
			d.sent = append(d.sent, sent)
			continue
		}
		d.files[i], d.errs[i] = l.locate(f, fmt.Sprintf("file-%d-%d", d.record.Partition, i))
		if d.errs[i] == nil && f.Link == "" {
			group.Go(func() error {
				d.errs[i] = saveFile(d.files[i].Staged, f, l.exactModes, open)
				return nil
			})
		}
	}
}

// locate finds the destination of a file. Unless it is a link, it gets a temporary name on the same file system.
func (l downloader) locate(f sheaf.File, tempName string) (file returned.File, err error) {
	file = returned.File{SHA256: f.SHA256, Mode: fs.FileMode(f.Mode).Perm(), Link: f.Link}
	file.Path, err = l.layout.returnedPath(f.Path)
	if err != nil || f.Link != "" {
		return file, err
	}
	if _, isOut := l.layout.cutOut(file.Path); isOut && l.out != nil {
		file.Staged = l.out.Hidden(tempName)
		return file, nil
	}
	file.Staged, err = l.scratch.Path(tempName)
	return file, err
}

func readChanges(changes *sheaf.WorkspaceChanges, f sheaf.File, open openFunc) error {
	var data bytes.Buffer
	if err := copyFile(&data, f, maxChangesBytes, open); err != nil {
		return err
	}
	return json.Unmarshal(data.Bytes(), changes)
}

// saveFile downloads a file. Unless its permissions are exact, it gets the caller's umask in place of the usual one of a node.
func saveFile(name string, f sheaf.File, exact bool, open openFunc) error {
	mode := fs.FileMode(f.Mode).Perm()
	if !exact && (mode == 0o644 || mode == 0o755) {
		mode = (mode | workload.UsualUmask) &^ fs.FileMode(workload.CallerUmask)
	}
	out, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if mode&fs.FileMode(workload.CallerUmask) != 0 {
		_ = out.Chmod(mode) // not every file system has permissions
	}
	if err := errors.Join(copyFile(out, f, f.Size, open), out.Close()); err != nil {
		return fmt.Errorf("download %q: %w", f.Path, err)
	}
	_ = os.Chtimes(name, time.Time{}, f.Modified) // some shares let only their owner set times
	return nil
}

// copyFile writes and verifies a file of at most limit bytes. It continues a broken transfer.
func copyFile(w io.Writer, f sheaf.File, limit int64, open openFunc) error {
	hash := sha256.New()
	for offset := int64(0); offset < min(f.Size, limit); {
		body, err := open(offset)
		if err != nil {
			return err
		}
		n, err := io.CopyN(io.MultiWriter(w, hash), body, min(f.Size, limit)-offset)
		_ = body.Close() // only read
		if _, isWrite := errors.AsType[*fs.PathError](err); isWrite {
			return err
		}
		offset += n
		if n == 0 {
			return sheaf.Unavailable.New("the transfer broke").WithCause(err)
		}
	}
	if hex.EncodeToString(hash.Sum(nil)) != f.SHA256 {
		return errors.New("its content does not match its digest")
	}
	return nil
}

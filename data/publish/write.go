package publish

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrent is the number of files written concurrently: enough to hide the round trip to a service.
	maxConcurrent = 16
	// maxConcurrentLarge is the number of large files among them: each holds a part of its upload in memory.
	maxConcurrentLarge = 3
	// maxInFlight limits the files that are being written or wait for their turn in the list.
	maxInFlight = 256
	// unavailableTimeout is how long reading a file is retried while its content is unavailable but the servers still consider it
	// present. It is longer than the servers wait before they schedule the output again, which cancels this attempt.
	unavailableTimeout = 10 * time.Minute
	// unavailableDelay is the delay between these retries.
	unavailableDelay = time.Second
	// maxPath is the longest path, in bytes, used as an object's name if the destination allows it.
	maxPath = 900
)

// Input is the result to publish.
type Input struct {
	Run        sheaf.RunID
	Job        string
	Generation uint32
	Attempt    uint32
	Submitted  time.Time
	Params     *sheaf.Params
	Outputs    []string // the names of those in Manifest
	// MakeFolders gives each output a directory even if it has no files, where the destination has directories.
	MakeFolders bool
	Missing     uint32    // partitions without an output
	Result      string    // digest of Manifest, hex
	Manifest    io.Reader // the merged manifest: JSON lines of sheaf.File
	// Open returns the content of a part of a merged file.
	Open func(ctx context.Context, f *sheaf.File, p sheaf.Part) (io.ReadCloser, error)
	// OnCorrupt is called for a part whose content does not match its digest.
	OnCorrupt func(*sheaf.File, sheaf.Part)
	Dir       string // for temporary files
	// Holders, if set, lets other nodes write their files to a bucket themselves. Manifest must then be an io.ReaderAt.
	Holders Holders
	Node    sheaf.NodeID // this one
	// IsDirect says that nodes have sent their files to the bucket, so that even a small result is not worth relaying.
	IsDirect bool
	// Copy, if set, is [Config.CopyObject] for a file with one whole part, if this node holds that in a bucket.
	Copy func(ctx context.Context, f *sheaf.File, dest Destination, name string) bool
}

// Write writes all files of a result below the attempt's directory, with their list and manifest, and makes them
// durable. They are invisible until [Finish]. Write holds a bounded part of the manifest in memory. If the files go
// to a CAR file, it returns the root, otherwise "".
func Write(ctx context.Context, p Destination, in Input) (root string, err error) {
	w := writer{dest: p, in: &in, dir: attemptDir(in.Run, in.Attempt), hash: sha256.New(), large: make(chan struct{}, maxConcurrentLarge)}
	if err := clearSameID(ctx, p, &in); err != nil {
		return "", err
	}
	if err := clearEarlier(ctx, p, in.Run, in.Attempt); err != nil {
		return "", err
	}
	spool, err := tempfile.Create(in.Dir)
	if err != nil {
		return "", fmt.Errorf("spool the list of files: %w", err)
	}
	defer spool.Close()
	list := bufio.NewWriterSize(spool, 256<<10)
	listWriter := io.MultiWriter(list, w.hash)
	if dir, ok := p.(*dirDestination); ok && dir.packed {
		root, err = w.pack(ctx, dir, listWriter)
	} else if w.written, err = w.writeByHolders(ctx); err == nil {
		err = w.writeFiles(ctx, listWriter)
	}
	if err == nil {
		err = w.makeFolders()
	}
	if err != nil {
		return "", err
	}
	if err := list.Flush(); err != nil {
		return "", fmt.Errorf("spool the list of files: %w", err)
	}
	return root, w.writeManifest(ctx, root, spool)
}

func (w *writer) makeFolders() (err error) {
	if dir, ok := w.dest.(*dirDestination); ok && !dir.packed && w.in.MakeFolders {
		for _, name := range w.in.Outputs {
			err = cmp.Or(err, dir.makeDirs(path.Join(w.dir, outputsName, name)))
		}
	}
	return err
}

// writeManifest writes the list of files and the manifest that refers to it.
func (w *writer) writeManifest(ctx context.Context, root string, list *os.File) error {
	size, err := list.Seek(0, io.SeekCurrent)
	if err != nil {
		return fmt.Errorf("spool the list of files: %w", err)
	}
	name, p, in := path.Join(w.dir, listName), w.dest, w.in
	if err := p.Put(ctx, Object{Name: name, Size: size, Mode: 0o644}, func() (io.ReadCloser, error) {
		return io.NopCloser(io.NewSectionReader(list, 0, size)), nil
	}); err != nil {
		return fmt.Errorf("write the list of files: %w", err)
	}
	m := Manifest{
		Format: format, Run: in.Run, Job: in.Job, Generation: in.Generation, Attempt: in.Attempt, Files: w.count, Bytes: w.bytes,
		List: w.relative(name), ListSHA256: hex.EncodeToString(w.hash.Sum(nil)), Result: in.Result, Missing: in.Missing,
		Submitted: in.Submitted, Params: in.Params, Outputs: in.Outputs,
	}
	if root != "" {
		m.Car, m.Root = w.relative(path.Join(w.dir, carName)), root
	}
	data, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the manifest: %w", err)
	}
	data = append(data, '\n')
	if err := p.Put(ctx, Object{Name: path.Join(w.dir, stagedName), Size: int64(len(data)), Mode: 0o644}, func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(string(data))), nil
	}); err != nil {
		return fmt.Errorf("write the manifest: %w", err)
	}
	return p.Sync(ctx)
}

// writer is a Write in progress.
type writer struct {
	dest    Destination
	in      *Input
	dir     string
	hash    hash.Hash // of the list
	count   int64
	bytes   int64
	large   chan struct{}
	written []bool // the files that their holders have written, by line of the manifest; may be nil
}

// pendingFile is a file being written. Its line is set when done is closed.
type pendingFile struct {
	line File
	done chan struct{}
}

// writeFiles writes several files concurrently, and their lines in the order of the manifest.
func (w *writer) writeFiles(ctx context.Context, list io.Writer) error {
	g, ctx := errgroup.WithContext(ctx)
	queue := make(chan *pendingFile, maxInFlight)
	g.Go(func() error {
		enc := json.NewEncoder(list)
		enc.SetEscapeHTML(false)
		for x := range queue {
			select {
			case <-x.done:
			case <-ctx.Done():
				return ctx.Err()
			}
			if err := enc.Encode(x.line); err != nil {
				return fmt.Errorf("spool the list of files: %w", err)
			}
			w.count++
			w.bytes += x.line.Size
		}
		return ctx.Err()
	})
	g.Go(func() error {
		defer close(queue)
		workers, ctx := errgroup.WithContext(ctx)
		workers.SetLimit(maxConcurrent)
		index := -1
		err := w.each(ctx, func(f *sheaf.File) error {
			index++
			x := &pendingFile{done: make(chan struct{})}
			select {
			case queue <- x:
			case <-ctx.Done():
				return ctx.Err()
			}
			if w.written != nil && w.written[index] {
				x.line = listEntry(f)
				x.line.Name, x.line.SHA256 = w.relative(w.objectName(f)), f.Parts[0].SHA256
				close(x.done)
				return nil
			}
			workers.Go(func() error {
				var err error
				if x.line, err = w.writeFile(ctx, f); err != nil {
					return publishError(f, err)
				}
				close(x.done)
				return nil
			})
			return nil
		})
		if werr := workers.Wait(); werr != nil {
			return werr
		}
		return err
	})
	return g.Wait()
}

func publishError(f *sheaf.File, err error) error {
	return fmt.Errorf("publish %q of output %q: %w", output.Clip(f.Path), f.Output, err)
}

// each reads the merged manifest.
func (w *writer) each(ctx context.Context, fn func(*sheaf.File) error) error {
	for dec := json.NewDecoder(w.in.Manifest); ; {
		f := &sheaf.File{}
		err := dec.Decode(f)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err == nil:
			err = ctx.Err()
		default:
			err = fmt.Errorf("read the merged manifest: %w", err)
		}
		if err == nil {
			err = fn(f)
		}
		if err != nil {
			return err
		}
	}
}

// writeFile writes one file and returns its line.
func (w *writer) writeFile(ctx context.Context, f *sheaf.File) (File, error) {
	line := listEntry(f)
	o := Object{Name: w.objectName(f), Size: f.Size, Mode: fs.FileMode(f.Mode) & fs.ModePerm, Modified: f.Modified, Link: f.Link}
	if f.Link != "" {
		return line, w.dest.Put(ctx, o, nil)
	}
	if isOnePart(f) && w.in.Copy != nil && w.in.Copy(ctx, f, w.dest, o.Name) {
		line.Name, line.SHA256 = w.relative(o.Name), f.Parts[0].SHA256
		return line, nil
	}
	release, err := w.reserve(ctx, f.Size)
	if err != nil {
		return line, err
	}
	defer release()
	line.Name = w.relative(o.Name)
	var body *partsReader
	err = retryUnavailable(ctx, func() error {
		return w.dest.Put(ctx, o, func() (io.ReadCloser, error) {
			body = w.newPartsReader(ctx, f)
			return body, nil
		})
	})
	if err != nil {
		return line, err
	}
	line.SHA256 = hex.EncodeToString(body.sum.Sum(nil))
	return line, nil
}

// reserve waits until a file of a size may be written.
func (w *writer) reserve(ctx context.Context, size int64) (release func(), err error) {
	if size <= largeObject {
		return func() {}, nil
	}
	select {
	case w.large <- struct{}{}:
		return func() { <-w.large }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// listEntry returns the fields of a file's line that do not depend on its content.
func listEntry(f *sheaf.File) File {
	line := File{Output: f.Output, Path: f.Path, Size: f.Size, Mode: f.Mode, Modified: f.Modified, Link: f.Link}
	if !utf8.ValidString(f.Path) {
		line.Path, line.B64 = "", base64.StdEncoding.EncodeToString([]byte(f.Path))
	}
	return line
}

// newPartsReader returns a reader of a file's content.
func (w *writer) newPartsReader(ctx context.Context, f *sheaf.File) *partsReader {
	return &partsReader{ctx: ctx, in: w.in, file: f, sum: sha256.New()}
}

// retryUnavailable retries do until the content is available.
func retryUnavailable(ctx context.Context, do func() error) error {
	for since := time.Now(); ; {
		err := do()
		var u *unavailableError
		if !errors.As(err, &u) || ctx.Err() != nil || time.Since(since) >= unavailableTimeout {
			return err
		}
		if wait.Sleep(ctx, unavailableDelay) != nil {
			return err
		}
	}
}

// relative returns an object's name relative to the manifest.
func (w *writer) relative(name string) string { return strings.TrimPrefix(name, string(w.in.Run)+"/") }

// objectName returns the name of a file's object. Paths that a service would reject, because they are not UTF-8 or too
// long, are replaced by their digest; the list has the path.
func (w *writer) objectName(f *sheaf.File) string {
	dir := path.Join(w.dir, outputsName, f.Output) + "/"
	p := f.Path
	unsafe := len(p) > min(maxPath, w.dest.MaxName()-len(dir)) || !utf8.ValidString(p) || strings.IndexFunc(p, func(r rune) bool {
		return r < ' ' || r == 0x7f || r == 0xfffe || r == 0xffff
	}) >= 0
	if !unsafe {
		return path.Join(dir, p)
	}
	sum := sha256.Sum256([]byte(p))
	return dir + ".sha256-" + hex.EncodeToString(sum[:])
}

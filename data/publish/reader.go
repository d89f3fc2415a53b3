package publish

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/sheaf"
)

// Whoever can write to a destination can write anything there, so the functions in this file and in reader_list.go trust none of it.

// maxPointerBytes limits latest.json and a manifest. A job with the most parameters and outputs needs less than half.
const maxPointerBytes = 4 << 20

// Reader reads the results that jobs have published to one destination.
type Reader struct {
	Input   sheaf.Input
	Files   source.Source // of Input.Source
	Cache   source.Cache  // keeps the lists of files
	TempDir string
}

// Resolve returns the value of [sheaf.Input.Result] for the result that latest.json names now.
func (r *Reader) Resolve(ctx context.Context) (string, error) {
	name, m, err := r.manifest(ctx)
	return m.ListSHA256 + ":" + name, err
}

// Open returns the files of the input's result, with a folder for each output. It reads nothing yet. Closing it closes Files.
func (r *Reader) Open() source.Source {
	return result{merged.New(merged.Config{Output: treeOutput, Manifest: r.tree, Open: r.open, Corrupt: r.corrupt}), r.Files}
}

type result struct {
	*merged.Source
	files source.Source
}

// Close implements source.Source.
func (r result) Close() error { return errors.Join(r.Source.Close(), r.files.Close()) }

// manifest reads the manifest of the input's result, and returns its path too.
func (r *Reader) manifest(ctx context.Context) (name string, m Manifest, err error) {
	digest, name, isResolved := strings.Cut(r.Input.Result, ":")
	if !isResolved {
		var latest Latest
		if err := r.readJSON(ctx, LatestName, &latest); err != nil && sheaf.ClassOf(err) == sheaf.NotFound {
			return "", m, NoLatestError(r.Input)
		} else if err != nil {
			return "", m, err
		}
		if name = latest.Manifest; latest.Format != format {
			return "", m, r.malformed(LatestName, fmt.Sprintf("has the unknown format %d", latest.Format))
		}
	}
	if !isBelow(name) {
		return "", m, r.malformed(LatestName, fmt.Sprintf("names %.200q, which is not below it", name))
	}
	if err := r.readJSON(ctx, name, &m); err != nil {
		return "", m, err
	}
	switch {
	case m.Format != format:
		err = r.malformed(name, fmt.Sprintf("has the unknown format %d", m.Format))
	case !isBelow(m.List) || !isDigest(m.ListSHA256):
		err = r.malformed(name, "names no list of files below it")
	case m.Car != "":
		err = sheaf.Invalid.Errorf("the latest result in %s is a CAR file", r.Input.Source).WithHint("read it with a car:// source")
	case isResolved && m.ListSHA256 != digest:
		err = sheaf.Conflict.Errorf("%s in %s was replaced after this run had begun", name, r.Input.Source).WithHint("submit the job again")
	case m.Missing > 0 && !r.Input.AllowMissing:
		err = sheaf.Invalid.Errorf("the latest result in %s, of run %.100s, lacks the outputs of %d failed partitions",
			r.Input.Source, m.Run, m.Missing).WithHint("start that job again, or accept such results with allow_missing = true")
	}
	return name, m, err
}

// NoLatestError returns the error for an input to whose source nothing was published.
func NoLatestError(in sheaf.Input) error {
	return sheaf.NotFound.Errorf("%s has no %s yet", in.Source, LatestName).WithField("source").
		WithHint("a job must publish there first, with latest = true")
}

func isBelow(name string) bool {
	return fs.ValidPath(name) && name != "." && len(name) <= sheaf.MaxKeyLen && !strings.Contains(name, "\x00")
}

func isDigest(text string) bool {
	sum, err := hex.DecodeString(text)
	return err == nil && len(sum) == 32 && text == strings.ToLower(text)
}

func (r *Reader) malformed(name, problem string) error {
	return sheaf.Invalid.Errorf("%s in %s %s", name, r.Input.Source, problem).WithField("source").
		WithHint("name the place to which a job publishes, and let only jobs write there")
}

func (r *Reader) readJSON(ctx context.Context, name string, value any) error {
	f, err := r.Files.Open(ctx, name, "")
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxPointerBytes+1))
	switch {
	case err != nil:
		return fmt.Errorf("read %s in %s: %w", name, r.Input.Source, err)
	case len(data) > maxPointerBytes || json.Unmarshal(data, value) != nil:
		return r.malformed(name, "is not from Sheaf")
	}
	return nil
}

// tree returns the result as a merged manifest with a single output.
func (r *Reader) tree(ctx context.Context) (file string, release func(), err error) {
	name, m, err := r.manifest(ctx)
	if err != nil {
		return "", nil, err
	}
	key := fmt.Sprintf("published %q %q %s %q", r.Input.Source, name, m.ListSHA256, m.Outputs)
	return r.Cache.GetOrCreate(ctx, key, func(ctx context.Context, w io.Writer) error { return r.convertList(ctx, path.Dir(name), &m, w) })
}

// open is a [merged.OpenFunc]. The path of the part is that of its object.
func (r *Reader) open(ctx context.Context, _ *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	if offset == 0 && (length == 0 || length == p.Size) { // the caller verifies a whole part
		return r.Files.Open(ctx, p.Path, "")
	}
	name, release, err := r.Cache.GetOrCreate(ctx, "published file "+p.SHA256, func(ctx context.Context, w io.Writer) error {
		return r.copyVerified(ctx, w, p)
	})
	if err != nil {
		return nil, err
	}
	defer release() // an open file stays readable
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, offset, cmp.Or(length, p.Size-offset)), f}, nil
}

// copyVerified copies a whole file, because a range of it has no digest.
func (r *Reader) copyVerified(ctx context.Context, w io.Writer, p sheaf.Part) error {
	f, err := r.Files.Open(ctx, p.Path, "")
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, sum), io.LimitReader(f, p.Size+1)); err != nil {
		return err
	}
	if hex.EncodeToString(sum.Sum(nil)) != p.SHA256 {
		return r.corrupt(ctx, nil, p)
	}
	return nil
}

func (r *Reader) corrupt(_ context.Context, _ *sheaf.File, p sheaf.Part) error {
	return sheaf.Invalid.Errorf("%s in %s differs from the file that was published", p.Path, r.Input.Source).
		WithHint("run the job that has published it again")
}

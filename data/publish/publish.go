// Package publish writes the merged result of a run to the destination in its job. A result becomes visible only when
// it is complete.
//
// # Layout
//
// Each run has a directory with its name below the job's URL:
//
//	<run>/manifest.json                       written last; a folder without it has no result
//	<run>/<attempt>/files.jsonl               a line of [File] for each file of the result
//	<run>/<attempt>/outputs/<output>/<path>   the files
//	<run>/<attempt>/result.json               copied to manifest.json once the result is sealed
//	RUN/.parts/GENERATION/…                   with direct: the files that nodes have sent, until they are published
//	latest.json                               with latest: a [Latest] that names the run which was submitted last
//	current                                   with latest, in directories: a link to the outputs of that run
//
// Below a car:// URL the files are in one CAR file, as <output>/<path>:
//
//	<run>/<attempt>/result.car
//
// A merge attempt writes only below its own number ([Write]). After the servers have sealed it, only the manifest is
// missing. [Finish] writes it and needs nothing but the destination, so any node can do it, any number of times. Leftovers
// of other attempts are deleted by the next attempt, after the manifest is written, and when the servers forget the
// run ([Sweep]).
package publish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// Names in a run's directory.
const (
	ManifestName = "manifest.json"
	stagedName   = "result.json"
	listName     = "files.jsonl"
	outputsName  = "outputs"
	carName      = "result.car"
	probeDir     = ".probe" // only while holders write their files
)

// format is the version of the manifest format.
const format = 1

// Manifest is the content of manifest.json.
type Manifest struct {
	Format     int         `json:"format"`
	Run        sheaf.RunID `json:"run"`
	Job        string      `json:"job"`
	Generation uint32      `json:"generation"`
	Attempt    uint32      `json:"attempt"`                      // number of the merge attempt, whose directory has the files
	Files      int64       `json:"files"`                        // number of files
	Bytes      int64       `json:"bytes"`                        // total size
	Missing    uint32      `json:"missing_partitions,omitempty"` // failed partitions that the job tolerates
	List       string      `json:"list"`                         // the list of files, relative to the manifest
	ListSHA256 string      `json:"list_sha256"`                  // digest of the list, hex
	Result     string      `json:"result_sha256"`                // digest that the servers sealed, hex
	Car        string      `json:"car,omitempty"`                // the CAR file, relative to the manifest
	Root       string      `json:"root,omitempty"`               // root CID of the CAR file

	Submitted time.Time     `json:"submitted,omitzero"` // when the run was submitted
	Params    *sheaf.Params `json:"params,omitempty"`   // the values of its parameters
	Outputs   []string      `json:"outputs,omitempty"`  // their names, also of those without files; absent up to 0.8.0
}

// File is a line of the list.
type File struct {
	Output   string    `json:"output"`
	Path     string    `json:"path"` // within the output; PathB64 replaces it if it is not valid UTF-8
	B64      string    `json:"path_b64,omitempty"`
	Size     int64     `json:"size"`
	SHA256   string    `json:"sha256,omitempty"`  // hex
	Mode     uint32    `json:"mode"`              // permission bits
	Modified time.Time `json:"modified,omitzero"` // in UTC
	Link     string    `json:"link,omitempty"`    // target of a symbolic link, which has no Name
	Name     string    `json:"name,omitempty"`    // of the object, relative to the manifest; empty in a CAR file
	CID      string    `json:"cid,omitempty"`     // only in a CAR file
}

// ErrStale is returned by [Finish] if a later generation of the run is already published.
var ErrStale = errors.New("a later result of the run is published")

func attemptDir(run sheaf.RunID, attempt uint32) string {
	return path.Join(string(run), strconv.FormatUint(uint64(attempt), 10))
}

// Finish publishes the files written by [Write]: it writes the manifest of the sealed attempt, unless it exists, and
// deletes the leftovers of other attempts. result is the sealed digest. Finish is idempotent, and may run concurrently.
func Finish(ctx context.Context, p Destination, run sheaf.RunID, attempt uint32, result string) error {
	staged, _, err := p.Get(ctx, path.Join(attemptDir(run, attempt), stagedName))
	if err != nil {
		return fmt.Errorf("read the result of merge attempt %d: %w", attempt, err)
	}
	m, err := decode(staged)
	if err != nil {
		return fmt.Errorf("read the result of merge attempt %d: %w", attempt, err)
	}
	if m.Result != result || m.Run != run || m.Attempt != attempt {
		return sheaf.Conflict.Errorf("merge attempt %d wrote a different result", attempt).WithField("publish.to").
			WithHint("another program may write there: publish to a separate location")
	}
	err = update(ctx, p, path.Join(string(run), ManifestName), staged, func(current []byte) error {
		if other, err := decode(current); err == nil &&
			(other.Generation > m.Generation || other.Generation == m.Generation && other.Attempt > attempt) {
			return ErrStale
		}
		return nil
	})
	if err != nil {
		return err
	}
	return sweep(ctx, p, run, attempt, m.Generation)
}

// update writes a manifest, unless check returns an error for the one that it would replace.
func update(ctx context.Context, p Destination, name string, data []byte, check func(current []byte) error) error {
	for retry := 0; ; retry++ {
		current, version, err := p.Get(ctx, name)
		switch {
		case err == nil && string(current) == string(data):
			return nil
		case err == nil:
			if err := check(current); err != nil {
				return err
			}
		case sheaf.ClassOf(err) != sheaf.NotFound:
			return fmt.Errorf("read the manifest: %w", err)
		}
		err = p.Replace(ctx, name, data, version)
		if err == nil {
			return nil
		}
		if !errors.Is(err, ErrVersionMismatch) {
			return fmt.Errorf("write the manifest: %w", err)
		}
		backoff := wait.Backoff(replaceBackoff, 2*maxBackoff, retry)
		if backoff > maxBackoff {
			return sheaf.Unavailable.New("write the manifest: other programs keep changing " + name).WithCause(err).WithField("publish.to").
				WithHint("publish to a separate location")
		}
		if err := wait.Sleep(ctx, backoff); err != nil {
			return err
		}
	}
}

// maxBackoff is the longest delay before update rereads a manifest that another writer has just replaced. A network file system
// may serve the previous one for some seconds.
const maxBackoff = 10 * time.Second

// Sweep deletes everything in a run's directory that is not part of the published result. It is for runs that will not
// be merged again.
func Sweep(ctx context.Context, p Destination, run sheaf.RunID) error {
	return sweep(ctx, p, run, math.MaxUint32, math.MaxUint32)
}

// sweep deletes all files of attempts up to upTo, except the published result, and the parts up to a generation. Later attempts and
// nodes may be writing, for another generation.
func sweep(ctx context.Context, p Destination, run sheaf.RunID, upTo, generation uint32) error {
	publishedPath, err := publishedDir(ctx, p, run)
	if err != nil {
		return err
	}
	var hadParts atomic.Bool
	defer func() { // a bucket with versions would keep each output twice
		if versioned, ok := p.(bucketDestination); ok && hadParts.Load() {
			versioned.ClearVersions(ctx, path.Join(string(run), partsDir), func(name string, _ bool) bool {
				n, ok := partGeneration(run, name)
				return !ok || n > generation
			})
		}
	}()
	err = p.Clear(ctx, string(run), func(name string, complete bool) bool {
		if n, ok := partGeneration(run, name); ok {
			hadParts.Store(true)
			return n > generation
		}
		if n, ok := attemptIn(run, name); ok && n > upTo || isForeign(run, name) {
			return true
		}
		// The published attempt is complete, so an unfinished upload in it is a leftover whose start was never
		// confirmed.
		manifest := path.Join(string(run), ManifestName)
		return complete && publishedPath != "" &&
			(name == manifest || strings.HasPrefix(name, publishedPath+"/") || inSuccessionDir(name, manifest))
	})
	if err != nil {
		return fmt.Errorf("delete leftovers of merges: %w", err)
	}
	return nil
}

// isForeign reports whether publishing never creates a file or directory of this name in a run's directory. Users may add files
// there, or choose the name of an existing directory as the run's ID.
func isForeign(run sheaf.RunID, name string) bool {
	if name == string(run) {
		return false
	}
	top, rest, _ := strings.Cut(strings.TrimPrefix(name, string(run)+"/"), "/")
	if n, ok := attemptIn(run, name); !ok || path.Join(string(run), top) != attemptDir(run, n) {
		return top != ManifestName && !strings.HasPrefix(top, "."+ManifestName+".")
	}
	first, _, _ := strings.Cut(rest, "/")
	return !slices.Contains([]string{"", stagedName, listName, outputsName, carName, partCar, probeDir}, first)
}

// attemptIn returns the attempt whose directory contains an object.
func attemptIn(run sheaf.RunID, name string) (attempt uint32, ok bool) {
	dir, _, _ := strings.Cut(strings.TrimPrefix(name, string(run)+"/"), "/")
	n, err := strconv.ParseUint(dir, 10, 32)
	return uint32(n), err == nil
}

// clearEarlier deletes the leftovers of earlier attempts that will never be sealed, now that there is a later one. A
// complete attempt may have been sealed for an earlier generation, and a node may be about to write its manifest; it
// is deleted once a later manifest exists. Later attempts are kept, since this one may be late itself.
func clearEarlier(ctx context.Context, p Destination, run sheaf.RunID, attempt uint32) error {
	publishedPath, err := publishedDir(ctx, p, run)
	if err != nil {
		return err
	}
	complete := map[uint32]bool{}
	for n := uint32(1); n < attempt; n++ {
		switch _, _, err := p.Get(ctx, path.Join(attemptDir(run, n), stagedName)); {
		case err == nil:
			complete[n] = true
		case sheaf.ClassOf(err) != sheaf.NotFound:
			return fmt.Errorf("check for leftovers of merge attempt %d: %w", n, err)
		}
	}
	err = p.Clear(ctx, string(run), func(name string, _ bool) bool {
		n, ok := attemptIn(run, name)
		return !ok || isForeign(run, name) || n >= attempt || complete[n] ||
			publishedPath != "" && strings.HasPrefix(name, publishedPath+"/")
	})
	if err != nil {
		return fmt.Errorf("delete leftovers of earlier merges: %w", err)
	}
	return nil
}

// clearSameID deletes a different result that an earlier run with the same ID published from an attempt with the same
// number. This attempt writes to the same names, so the directory would otherwise mix the files of both.
func clearSameID(ctx context.Context, p Destination, in *Input) error {
	data, _, err := p.Get(ctx, path.Join(attemptDir(in.Run, in.Attempt), stagedName))
	if err != nil && sheaf.ClassOf(err) == sheaf.NotFound {
		return nil
	} else if err != nil {
		return fmt.Errorf("check for an earlier result: %w", err)
	}
	if m, err := decode(data); err != nil || m.Result == in.Result {
		return err
	}
	publishedPath, err := publishedDir(ctx, p, in.Run)
	if err == nil && publishedPath == attemptDir(in.Run, in.Attempt) { // the manifest first: without it, nobody reads the files
		err = p.Clear(ctx, string(in.Run), func(name string, _ bool) bool {
			_, ok := attemptIn(in.Run, name)
			return ok || isForeign(in.Run, name)
		})
	}
	if err != nil {
		return fmt.Errorf("delete the earlier result: %w", err)
	}
	return Discard(ctx, p, in.Run, in.Attempt)
}

// Discard deletes the files of an attempt that will not be sealed.
func Discard(ctx context.Context, p Destination, run sheaf.RunID, attempt uint32) error {
	publishedPath, err := publishedDir(ctx, p, run)
	if err != nil || publishedPath == attemptDir(run, attempt) {
		return err
	}
	if err := p.Clear(ctx, attemptDir(run, attempt), func(name string, _ bool) bool { return isForeign(run, name) }); err != nil {
		return fmt.Errorf("delete the files of merge attempt %d: %w", attempt, err)
	}
	return nil
}

// publishedDir returns the directory of the attempt in the run's manifest, or "" without a manifest.
func publishedDir(ctx context.Context, p Destination, run sheaf.RunID) (string, error) {
	data, _, err := p.Get(ctx, path.Join(string(run), ManifestName))
	if err != nil && sheaf.ClassOf(err) == sheaf.NotFound {
		return "", nil
	}
	var m Manifest
	if err == nil {
		m, err = decode(data)
	}
	if err != nil {
		return "", fmt.Errorf("read the manifest: %w", err)
	}
	return attemptDir(run, m.Attempt), nil
}

func decode(data []byte) (Manifest, error) {
	var m Manifest
	if err := json.Unmarshal(data, &m); err != nil {
		return m, sheaf.Conflict.New("the existing manifest is not from Sheaf").WithCause(err).WithField("publish.to").
			WithHint("publish to a separate location")
	}
	if m.Format != format {
		return m, sheaf.Conflict.Errorf("the existing manifest has the unknown format %d", m.Format).WithField("publish.to").
			WithHint("use the version that wrote it, or publish elsewhere")
	}
	return m, nil
}

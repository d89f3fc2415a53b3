package host

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/sheaf"
)

func (s server) log() *mirror.Log {
	return &mirror.Log{Path: filepath.Join(s.state, "manifest"), OnFull: reserve(s.state).release}
}

// create creates the mirror, unless it exists. The manifest of an earlier one would take all of its files for removed.
func (s server) create() (isNew bool, err error) {
	if err := os.MkdirAll(s.state, 0o700); err != nil {
		return false, err
	}
	if _, err := os.Stat(s.dir); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err := s.forgetFiles(); err != nil {
		return false, err
	}
	return true, os.Mkdir(s.dir, 0o700)
}

// forgetFiles leaves only the records of the files that runs have removed, so that no consumed item is sent again.
func (s server) forgetFiles() error {
	log := s.log()
	manifest, err := log.Read()
	for p, r := range manifest {
		if r.There.Kind != mirror.Absent {
			log.Set(p, mirror.Record{})
		}
	}
	return errors.Join(err, log.Flush())
}

// list replies with the size of a compressed snapshot, and that.
func (s server) list(ctx context.Context, stream *mirror.Stream, request ListRequest) error {
	snapshot, err := s.snapshot(ctx, request)
	if err != nil {
		return err
	}
	var data bytes.Buffer
	w := s2.NewWriter(&data)
	if err := errors.Join(gob.NewEncoder(w).Encode(snapshot), w.Close(), writeReply(stream, int64(data.Len()))); err != nil {
		return err
	}
	_, err = data.WriteTo(stream)
	return err
}

func (s server) snapshot(ctx context.Context, request ListRequest) (_ *Snapshot, err error) {
	result := &Snapshot{Path: s.dir}
	for _, name := range request.Require {
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return &Snapshot{Missing: name}, nil
		}
	}
	if result.IsNew, err = s.create(); err != nil {
		return nil, err
	}
	result.Runs = s.runs(ctx)
	if result.Manifest, err = s.log().Read(); err != nil {
		return nil, err
	}
	scan, err := mirror.List(s.dir, request.Rules, request.Within)
	if err != nil {
		return nil, err
	}
	scan.HideKeys(func(p string) mirror.Stat { return result.Manifest[p].There })
	result.Listing, result.Partials, result.Closed = scan.Listing, scan.Partials, scan.Closed
	result.Removals = s.findRemovals(result, request.Within == "")
	if request.OnlyChanged {
		result.dropUnchanged(request.Within)
	} else {
		result.Weak = scan.Weak
	}
	return result, nil
}

// dropUnchanged leaves only the paths in a directory that differ from the manifest, with the other files of their databases. A listing
// of the whole mirror also keeps what was fetched during a run.
func (s *Snapshot) dropUnchanged(within string) {
	needed := map[string]bool{}
	note := func(p string) {
		isDue := s.Manifest[p].IsEarly && within == ""
		if s.Manifest[p].There == s.Listing[p] && !isDue || !mirror.IsWithin(p, within) && !mirror.IsWithin(within, p) {
			return
		}
		for _, member := range mirror.Family(p) {
			if _, isRecorded := s.Manifest[member]; isRecorded {
				needed[member] = true
			}
		}
	}
	for p := range s.Manifest {
		note(p)
	}
	for p := range s.Listing {
		if sheaf.JournalOf(p) != "" {
			note(p)
		}
	}
	for p := range s.Manifest {
		if !needed[p] {
			delete(s.Listing, p)
			delete(s.Manifest, p)
		}
	}
}

func (s server) absent(paths []string) ([]string, error) {
	return slices.DeleteFunc(paths, func(p string) bool {
		_, err := os.Stat(filepath.Join(s.dir, p))
		return err == nil
	}), nil
}

func (s server) get(stream *mirror.Stream, parts []mirror.Part) error {
	tree := mirror.NewTree(s.dir, nil)
	for _, part := range parts {
		if err := tree.Send(stream, part); err != nil {
			return err
		}
	}
	return nil
}

func (s server) digests(paths []string) (map[string]mirror.Digest, error) {
	return mirror.NewTree(s.dir, nil).Digests(paths), nil
}

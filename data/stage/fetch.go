package stage

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// fetchConcurrency is the number of files that one shard requests concurrently. Their source limits the requests of all shards, and
// serves them in order.
const fetchConcurrency = 256

// FetchAhead fetches the files of a shard whose inputs are remote, so that staging it later finds them in the cache.
func FetchAhead(ctx context.Context, sh sheaf.Shard, inputs []Input) error {
	mounts := jobInputs(inputs)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fetchConcurrency)
	for _, a := range sh.Atoms() {
		locs := shard.Locate(mounts, a)
		if a.Dir || len(locs) != 1 {
			continue
		}
		if fetcher, ok := inputs[locs[0].Input].Source.(Fetcher); ok {
			g.Go(func() error {
				if f := openStored(ctx, fetcher, locs[0].Rel, a.Identity); f != nil {
					return f.Close()
				}
				_, release, err := fetcher.Fetch(ctx, locs[0].Rel, a.Identity)
				if err == nil {
					release()
				}
				return err
			})
		}
	}
	return g.Wait()
}

// fetchedFile is a fetched file.
type fetchedFile struct {
	host    string
	release func()
	isOwn   bool        // it was made for this tree, from a stored file
	mounted *storedFile // if set, host is only its placeholder
}

// fetcher returns the input's source if its files are remote, else nil.
func (input *inputDir) fetcher() Fetcher {
	f, _ := input.in.Source.(Fetcher)
	return f
}

// fetchRequest is a file to fetch.
type fetchRequest struct {
	input               *inputDir
	rel, path, identity string
}

// fetchAtoms fetches the file atoms of remote inputs.
func (l *layout) fetchAtoms(inputs []sheaf.Input, atoms []*sheaf.Atom) error {
	var all []fetchRequest
	for _, a := range atoms {
		if locs := shard.Locate(inputs, a); !a.Dir && !sheaf.IsPiece(a.Identity) && len(locs) == 1 &&
			l.inputs[locs[0].Input].fetcher() != nil {
			all = append(all, fetchRequest{l.inputs[locs[0].Input], locs[0].Rel, a.Path, a.Identity})
		}
	}
	return l.fetch(all)
}

// fetchEntries fetches the files among the entries, if their source is remote.
func (l *layout) fetchEntries(input *inputDir, entries []sheaf.Entry) error {
	if input.fetcher() == nil {
		return nil
	}
	var all []fetchRequest
	for i := range entries {
		if e := &entries[i]; e.Kind == sheaf.EntryFile {
			all = append(all, fetchRequest{input, e.Path, input.treePath(e.Path), e.Identity()})
		}
	}
	return l.fetch(all)
}

func (l *layout) fetch(all []fetchRequest) error {
	got := make([]fetchedFile, len(all))
	l.storedSlots = make(chan struct{}, maxStoredFetches)
	g, ctx := errgroup.WithContext(l.ctx)
	g.SetLimit(fetchConcurrency)
	for i, req := range all {
		g.Go(func() (err error) {
			got[i], err = l.fetchStored(ctx, req)
			if errors.Is(err, errNeedsCache) {
				got[i].host, got[i].release, err = req.input.fetcher().Fetch(ctx, req.rel, req.identity)
			}
			if err != nil {
				got[i] = fetchedFile{}
				return fetchError(req.path, req.identity, err)
			}
			return nil
		})
	}
	err := g.Wait()
	for i, req := range all {
		if earlier, isRepeated := l.fetched[req.path]; got[i].release != nil {
			if l.fetched[req.path] = got[i]; isRepeated {
				earlier.release()
			}
		}
	}
	return err
}

// stageFetched stages a fetched file.
func (l *layout) stageFetched(input *inputDir, rel, path, identity string) (fileState, error) {
	f, ok := l.fetched[path]
	if !ok {
		if err := l.fetch([]fetchRequest{{input, rel, path, identity}}); err != nil {
			return fileState{}, err
		}
		f = l.fetched[path]
	}
	delete(l.fetched, path)
	if f.isOwn {
		_, name := splitPath(rel)
		return l.placeStored(input, f, name, path)
	}
	defer f.release()
	return l.stageHostFile(input, f.host, rel, path, "")
}

package results

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/sheaf"
)

// maxListedMembers is how many manifests of one source are read concurrently.
const maxListedMembers = 16

// OpenMembers opens what some partitions have committed as one directory. It asks the servers at its first use, and shares no locations
// with other sources, because a partition may run again.
func (r *Reader) OpenMembers(members []source.Member) source.Source {
	u, results := &union{members: make([]member, len(members))}, map[string]*result{}
	for i, m := range members {
		if results[m.URL] == nil {
			run, name, _ := sheaf.CutResult(m.URL)
			results[m.URL] = &result{reader: r, run: sheaf.RunID(run), output: name}
		}
		x := results[m.URL]
		x.end, u.members[i] = max(x.end, m.Partition+1), member{m, x.partitionSource(m.Partition, m.Only)}
	}
	return u
}

// union is a source of the files of several members.
type union struct {
	source.NotLocal
	members []member

	mu     sync.Mutex
	index  *source.Index      // nil until the members are listed
	owners map[string]*member // of each entry that is no directory
}

type member struct {
	source.Member
	files *merged.Source
}

// list returns the entries of a member under their names in the union.
func (m *member) list(ctx context.Context) (found []sheaf.Entry, err error) {
	err = m.files.List(ctx, source.Scope{}, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			if m.Only != "" && e.Path != m.Only && !strings.HasPrefix(e.Path, m.Only+"/") {
				continue
			}
			if e.Path = m.Prefix + e.Path; e.Link != "" && e.Link != "." {
				e.Link = m.Prefix + e.Link
			}
			found = append(found, e)
		}
		return nil
	})
	if found == nil {
		return nil, cmp.Or(err, m.IfEmpty)
	}
	return found, err
}

// load lists the members at the first call.
func (u *union) load(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.index != nil {
		return nil
	}
	listings := make([][]sheaf.Entry, len(u.members))
	first, err := u.members[0].list(ctx) // its request locates the next ones too
	g, requests := errgroup.WithContext(ctx)
	g.SetLimit(maxListedMembers)
	for i := 1; err == nil && i < len(u.members) && requests.Err() == nil; i++ {
		g.Go(func() (err error) {
			listings[i], err = u.members[i].list(requests)
			return err
		})
	}
	if listings[0], err = first, cmp.Or(err, g.Wait(), ctx.Err()); err != nil {
		return err
	}
	var all []sheaf.Entry
	u.owners = map[string]*member{}
	for i, entries := range listings {
		for _, e := range entries {
			if u.owners[e.Path] != nil {
				return sheaf.Invalid.Errorf("two inputs that share this mount both have %q", e.Path).
					WithHint("give the files different names, or each input its own mount")
			}
			if all = append(all, e); e.Kind != sheaf.EntryDir {
				u.owners[e.Path] = &u.members[i]
			}
		}
	}
	u.index, err = source.NewIndex(all)
	return err
}

// List implements [source.Source].
func (u *union) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	if err := u.load(ctx); err != nil {
		return err
	}
	return u.index.List(ctx, scope, yield)
}

// Stat implements [source.Source].
func (u *union) Stat(ctx context.Context, path string) (sheaf.Entry, error) {
	if err := u.load(ctx); err != nil {
		return sheaf.Entry{}, err
	}
	return u.index.Stat(path)
}

// Open implements [source.Source].
func (u *union) Open(ctx context.Context, path, identity string) (source.File, error) {
	e, err := u.Stat(ctx, path)
	if err == nil {
		err = source.CheckFile(e, identity, "run the job again")
	}
	if err != nil {
		return nil, err
	}
	m := u.owners[path]
	return m.files.Open(ctx, path[len(m.Prefix):], identity)
}

// OpenStored is like [merged.Source.OpenStored].
func (u *union) OpenStored(ctx context.Context, path, identity string) *intact.File {
	if u.load(ctx) != nil || u.owners[path] == nil {
		return nil
	}
	m := u.owners[path]
	return m.files.OpenStored(ctx, path[len(m.Prefix):], identity)
}

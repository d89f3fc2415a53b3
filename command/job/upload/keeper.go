package upload

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// keepInterval is the minimum time between two checks for lost packs. Tasks wait much longer for a pack.
	keepInterval = 2 * time.Second
	// maxPreservedBytes limits the copies that Preserve keeps.
	maxPreservedBytes = 1 << 30
)

// Keeper sends uploads, and sends their packs again when the nodes that store them are lost. Its methods may be called concurrently.
type Keeper struct {
	screen  Screen
	readers map[string][]reader // by source

	client *api.Client
	ui     *output.UI
	stop   context.CancelFunc
	done   chan struct{}

	// mu is read-locked while a pack is sent, so that Preserve does not return while its file is needed.
	mu        sync.RWMutex
	uploads   []*keptUpload
	sent      map[string]bool              // the local files of the uploads
	originals map[string]*io.SectionReader // copies of small files that tasks have replaced, by local file
	obsolete  map[string]bool              // replaced files that share no pack with others, so that no task needs them
	spool     *os.File                     // has the originals; nil before the first
	spooled   int64
}

// keptUpload is an upload whose indexes are still on this machine.
type keptUpload struct {
	*sender
	req     api.UploadRequest
	sources []packSource
	gone    []bool // by pack: its content is no longer on this machine
}

// NewKeeper returns a keeper that watches the nodes until ctx is done or Close is called. It warns if lost packs cannot be sent.
func NewKeeper(ctx context.Context, ui *output.UI, client *api.Client) *Keeper {
	k := &Keeper{client: client, ui: ui, done: make(chan struct{}), sent: map[string]bool{},
		obsolete: map[string]bool{}, originals: map[string]*io.SectionReader{}}
	ctx, k.stop = context.WithCancel(ctx)
	go k.watchLoop(ctx)
	return k
}

// Expect names all jobs that will be resolved, before the first upload. Those that read one directory then share one upload of it.
func (k *Keeper) Expect(jobs []*sheaf.Job, screen Screen) {
	k.screen, k.readers = screen, findReaders(jobs, screen)
}

// Send is [Send] for an upload that is kept.
func (k *Keeper) Send(ctx context.Context, tree Tree, onProgress func(Progress)) (Result, error) {
	return k.send(ctx, k.client, tree, onProgress)
}

// Resolve is [Resolve] for uploads that are kept.
func (k *Keeper) Resolve(ctx context.Context, job *sheaf.Job, progress func(label string) func(Progress)) error {
	s := newJobSender(k.client, job, progress)
	s.upload, s.readers = k.send, k.readers
	return s.resolve(ctx, job)
}

// ResolvePrograms uploads the [LocalPrograms] of a job, and makes it refer to the uploads. Their URLs depend only on their contents, so
// that outputs are reused.
func (k *Keeper) ResolvePrograms(ctx context.Context, job *sheaf.Job, progress func(label string) func(Progress)) error {
	s := newJobSender(k.client, job, progress)
	s.upload = k.send
	return s.resolvePrograms(ctx, job)
}

func (k *Keeper) send(ctx context.Context, client *api.Client, tree Tree, onProgress func(Progress)) (Result, error) {
	tree.Screen = k.screen
	s := newSender(client, tree, onProgress)
	result, err := s.send(ctx, tree)
	if err != nil {
		s.cache.close()
		return result, err
	}
	result.NoteLinks(k.ui, tree.Root)
	if i := slices.IndexFunc(s.origins, func(o *origin) bool { return o.selection != nil }); i >= 0 && s.origins[i].selection.hasHidden {
		k.ui.Warnf("hidden names in %s were skipped, as in a shell: %s\nwrite skip_hidden = false to take them, or true to confirm",
			phrase.Escape(tree.Root), s.origins[i].selection.hidden)
	}
	u := &keptUpload{sender: s}
	u.req, u.sources = listPacks(s.groups)
	u.gone = make([]bool, len(u.sources))
	k.mu.Lock()
	defer k.mu.Unlock()
	k.uploads = append(k.uploads, u)
	s.originals = k.originals
	for _, o := range s.origins {
		k.sent[o.local] = true
	}
	return result, nil
}

// Preserve must be called before the result of a task replaces a file that a tree has listed. A small file shares its pack with files that
// other tasks may still need, so it is copied. After an error that pack cannot be sent again, which is reported if it is lost.
func (k *Keeper) Preserve(name string) {
	local, err := realPath(name)
	if err != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.sent[local] || k.obsolete[local] || k.originals[local] != nil {
		return
	}
	info, err := os.Stat(local)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	if info.Size() >= ownPackBytes {
		k.obsolete[local] = true
	} else if k.spooled+info.Size() <= maxPreservedBytes {
		if original, err := k.copyToSpool(local); err == nil {
			k.originals[local] = original
		}
	}
}

func (k *Keeper) copyToSpool(local string) (*io.SectionReader, error) {
	if k.spool == nil {
		dir, err := k.uploads[0].cache.temp()
		if err == nil {
			k.spool, err = os.Create(filepath.Join(dir, "originals"))
		}
		if err != nil {
			return nil, err
		}
		_ = os.Remove(k.spool.Name()) // so that a kill leaves nothing; on Windows, Close removes it
	}
	f, err := fileversion.Open(local)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	n, err := io.Copy(k.spool, f)
	k.spooled += n
	return io.NewSectionReader(k.spool, k.spooled-n, n), err
}

func (k *Keeper) list() []*keptUpload {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.uploads
}

// watchLoop restores the uploads whenever the set of ready nodes may have changed. A token that can submit jobs need not be allowed to
// list nodes. Without a complete list, it restores them at every interval.
func (k *Keeper) watchLoop(ctx context.Context) {
	defer close(k.done)
	var index uint64           // of the last list of nodes; with 0 the next query returns at once
	var checked []sheaf.NodeID // the ready nodes at the last restore that succeeded
	warned := map[string]bool{}
	for wait.Sleep(ctx, keepInterval) == nil {
		if len(k.list()) == 0 {
			continue
		}
		ready, next, isComplete := k.pollNodes(ctx, index)
		index = next
		if isComplete && slices.Equal(ready, checked) {
			continue
		}
		checked = ready
		if !k.restoreAll(ctx, warned) { // try again at the next interval
			index, checked = 0, nil
		}
	}
}

// pollNodes waits until the nodes have changed since index, and returns the ready ones. Without a complete list, the next index is 0.
func (k *Keeper) pollNodes(ctx context.Context, index uint64) (ready []sheaf.NodeID, next uint64, isComplete bool) {
	nodes, meta, err := k.client.Nodes(ctx, api.Read{Index: index})
	if err != nil || meta.NextToken != "" {
		return readyNodes(nodes), 0, false
	}
	return readyNodes(nodes), meta.Index, true
}

func readyNodes(nodes []sheaf.Node) (ready []sheaf.NodeID) {
	for _, n := range nodes {
		if n.Status == sheaf.NodeReady {
			ready = append(ready, n.ID)
		}
	}
	return ready
}

// restoreAll restores every upload, and reports whether it has succeeded. It warns once about each permanent error.
func (k *Keeper) restoreAll(ctx context.Context, warned map[string]bool) bool {
	ok := true
	for _, u := range k.list() {
		err := k.restore(ctx, u)
		if err == nil || ctx.Err() != nil {
			continue
		}
		ok = false
		apiErr, _ := errors.AsType[*sheaf.Error](err)
		if apiErr != nil && !isOutage(apiErr) && !warned[err.Error()] {
			warned[err.Error()] = true
			k.ui.Warnf("a node with uploaded files is lost, and they cannot be sent again: %s\n"+
				"tasks that need them fail unless it returns; then repeat the command", phrase.Escape(err.Error()))
		}
	}
	return ok
}

// restore sends the packs of an upload that are missing, as far as this machine still has their content. Nodes read each pack by itself.
func (k *Keeper) restore(ctx context.Context, u *keptUpload) error {
	reply, err := u.client.PutUpload(ctx, u.req)
	if err != nil {
		return err
	}
	var g errgroup.Group
	var firstChanged atomic.Pointer[changedError]
	g.SetLimit(streams)
	for _, m := range reply.Missing {
		if m.Pack < 0 || m.Pack >= len(u.gone) || u.gone[m.Pack] {
			continue
		}
		g.Go(func() error {
			k.mu.RLock()
			defer k.mu.RUnlock()
			err := u.sendPack(ctx, u.req.Packs[m.Pack], u.sources[m.Pack], m.Node)
			changed, ok := errors.AsType[*changedError](err)
			if !ok {
				return err
			}
			u.gone[m.Pack] = true
			if !k.obsolete[changed.local] {
				firstChanged.CompareAndSwap(nil, changed)
			}
			return nil
		})
	}
	err = g.Wait()
	if changed := firstChanged.Load(); changed != nil {
		return sheaf.Conflict.Errorf("%q has changed since the submission", changed.local)
	}
	return err
}

// Close stops the keeper, and removes its temporary files. A nil Keeper has none.
func (k *Keeper) Close() {
	if k == nil {
		return
	}
	k.stop()
	<-k.done
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.spool != nil {
		_ = k.spool.Close() // discarded
	}
	for _, u := range k.uploads {
		u.cache.close()
	}
	k.uploads, k.sent = nil, map[string]bool{}
}

package sandbox

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/data/workspace"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// compileWorkspace compiles the templates of a workspace, which may be nil.
func (t *Task) compileWorkspace(w *sheaf.Workspace, refs *resolver) (err error) {
	t.workspace = w
	if w == nil {
		return nil
	}
	compile := func(texts ...string) (list []template) {
		for _, s := range texts {
			c, compileErr := refs.compile(s)
			list = append(list, c)
			err = errors.Join(err, compileErr)
		}
		return list
	}
	t.files = compile(w.Files...)
	t.dirs = compile(w.Dirs...)
	t.stdin = compile(w.Stdin)
	return err
}

// Workspace returns the workspace of an execution with its references filled in, or nil if the task has none. shard may be nil.
func (t *Task) Workspace(partition, attempt uint32, id string, shard *sheaf.Shard) *sheaf.Workspace {
	if t.workspace == nil {
		return nil
	}
	v := t.values(partition, attempt, id, t.Item(shard, nil))
	expand := func(templates []template) (list []string) {
		for _, c := range templates {
			if len(v.item.all) == 0 || !slices.ContainsFunc(c.parts, func(p part) bool { return p.repeats }) {
				list = append(list, string(c.appendTo(nil, &v)))
				continue
			}
			for i := range v.item.all {
				v.current = &v.item.all[i]
				list = append(list, string(c.appendTo(nil, &v)))
			}
			v.current = nil
		}
		return list
	}
	w := *t.workspace
	w.Files = expand(t.files)
	w.Dirs = expand(t.dirs)
	w.Stdin = expand(t.stdin)[0]
	return &w
}

// inWorkspace reports whether an input is part of a workspace, which may be nil. Such an input is not mounted.
func inWorkspace(w *sheaf.Workspace, input string) bool {
	return w != nil && (input == w.Project || input == w.Shared || input == w.Items)
}

// workspacePool has the workspaces of a [sharedTree] that no execution uses.
type workspacePool struct {
	template *workspace.Template
	dir      string // parent of the workspaces
	created  atomic.Uint64
	spoiled  atomic.Bool // a task has changed a shared file

	mu    sync.Mutex
	idle  []*workspace.Tree
	owned map[string]*workspace.Tree // by owner; nil while in use
}

// stageWorkspace stages the project and the shared files of a workspace, and returns the other broadcast inputs.
func (t *sharedTree) stageWorkspace(ctx context.Context, q Request, inputs []stage.Input) (sheaf.Shard, []stage.Input, error) {
	w, hosts := q.Workspace, map[string]string{}
	for _, in := range inputs {
		if !inWorkspace(w, in.Name) {
			continue
		}
		// Tasks never get the staged project, so it may be links into the cache. Root can write to the shared files.
		_, cached := in.Source.(stage.Fetcher)
		stager := &stage.Stager{Links: cached && in.Name == w.Project}
		shard := filterShard(q.Broadcasts, func(input string) bool { return input == in.Name })
		tree, err := stager.Stage(ctx, filepath.Join(t.dir, "input-"+in.Name), shard, []stage.Input{in})
		if err != nil {
			return sheaf.Shard{}, nil, err
		}
		hosts[in.Name] = tree.Mounts[0].Host
	}
	var err error
	if w.Shared != "" {
		err = stage.Protect(hosts[w.Shared])
	}
	if err == nil {
		t.workspaces.dir = filepath.Join(t.dir, workdir.Name)
		t.workspaces.owned = map[string]*workspace.Tree{}
		err = os.Mkdir(t.workspaces.dir, 0o755)
	}
	if err == nil {
		t.workspaces.template, err = workspace.NewTemplate(hosts[w.Project], hosts[w.Shared], w.Dir)
		t.workspaces.template.Owner = q.User
	}
	shard, inputs := withoutWorkspace(w, q.Broadcasts, inputs)
	return shard, inputs, err
}

// withoutWorkspace removes the inputs of a workspace from a shard and from a list.
func withoutWorkspace(w *sheaf.Workspace, s sheaf.Shard, inputs []stage.Input) (sheaf.Shard, []stage.Input) {
	return filterShard(s, func(input string) bool { return !inWorkspace(w, input) }),
		slices.DeleteFunc(slices.Clone(inputs), func(in stage.Input) bool { return inWorkspace(w, in.Name) })
}

// filterShard returns a shard with the atoms of some inputs.
func filterShard(s sheaf.Shard, keep func(input string) bool) sheaf.Shard {
	data := s.Data
	s.Data = nil
	for _, d := range data {
		d.Atoms = slices.DeleteFunc(slices.Clone(d.Atoms), func(a sheaf.Atom) bool { return !keep(a.Input) })
		if len(d.Atoms) > 0 {
			s.Data = append(s.Data, d)
		}
	}
	return s
}

// take returns the workspace of an owner, or else the one that was used last, or a new one. owner may be "".
func (p *workspacePool) take(ctx context.Context, owner string) (*workspace.Tree, error) {
	p.mu.Lock()
	tree := p.owned[owner]
	if owner != "" {
		p.owned[owner] = nil
	}
	if tree == nil && len(p.idle) > 0 {
		last := len(p.idle) - 1
		tree, p.idle = p.idle[last], p.idle[:last]
	}
	p.mu.Unlock()
	if tree != nil {
		return tree, nil
	}
	tree, err := workspace.New(ctx, filepath.Join(p.dir, strconv.FormatUint(p.created.Add(1), 10)), p.template)
	return tree, p.check(err)
}

// ReleaseOwner lets any execution use the workspace that was kept for a [Request.Owner].
func (r *Root) ReleaseOwner(owner string) {
	value, ok := r.owners.LoadAndDelete(owner)
	if !ok {
		return
	}
	p := value.(*workspacePool)
	p.mu.Lock()
	defer p.mu.Unlock()
	if tree := p.owned[owner]; tree != nil {
		p.idle = append(p.idle, tree)
	}
	delete(p.owned, owner)
}

// check notices an error that makes all workspaces of the pool unusable, and returns it.
func (p *workspacePool) check(err error) error {
	if errors.Is(err, workspace.ErrSharedChanged) {
		p.spoiled.Store(true)
	}
	return err
}

// put resets a workspace for the next execution.
func (p *workspacePool) put(tree *workspace.Tree, owner string) error {
	if err := p.check(tree.Reset()); err != nil {
		return errors.Join(err, tree.Remove())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, owned := p.owned[owner]; owned {
		p.owned[owner] = tree
	} else {
		p.idle = append(p.idle, tree)
	}
	return nil
}

// close removes the workspaces. None is in use.
func (p *workspacePool) close() (err error) {
	p.mu.Lock()
	trees := slices.AppendSeq(p.idle, maps.Values(p.owned))
	p.idle, p.owned = nil, nil
	p.mu.Unlock()
	for _, tree := range trees {
		if tree != nil {
			err = errors.Join(err, tree.Remove())
		}
	}
	return err
}

// addWorkspace gives a space a workspace with the files and directories of its partition.
func (r *Root) addWorkspace(ctx context.Context, s *Space, q Request) (err error) {
	w := q.Workspace
	files, filesErr := treePaths(w, w.Files...)
	dirs, dirsErr := treePaths(w, w.Dirs...)
	stdin, stdinErr := treePaths(w, w.Stdin)
	if err := errors.Join(filesErr, dirsErr, stdinErr); err != nil {
		return err
	}
	var items *stage.Tree
	if len(files) > 0 {
		if items, err = stageItems(ctx, &stage.Stager{}, filepath.Join(s.dir, "items"), q, files); err != nil {
			return err
		}
	}
	if len(stdin) > 0 {
		if s.stdin, err = stageItems(ctx, &stage.Stager{Stdin: true}, filepath.Join(s.dir, "stdin-item"), q, stdin); err != nil {
			return err
		}
		s.Stdin = &driverpb.Stdin{Path: []byte(s.stdin.Stdin.Host), Length: s.stdin.Stdin.Length}
	}
	s.owner = q.Owner
	if s.owner != "" {
		r.owners.Store(s.owner, &s.shared.workspaces)
	}
	if s.workspace, err = s.shared.workspaces.take(ctx, s.owner); err != nil {
		return err
	}
	if items != nil {
		err = s.workspace.Add(items.Mounts[0].Host)
	}
	for i := 0; i < len(dirs) && err == nil; i++ {
		err = s.workspace.Mkdir(dirs[i])
	}
	s.workspaceDir, s.workspaceBytes = s.workspace.Dir(), s.workspace.Bytes()
	return err
}

// WorkspaceDir returns the root of the space's workspace, or "" if it has none.
func (s *Space) WorkspaceDir() string { return s.workspaceDir }

// KeepWorkspace makes what a worker has written at its start outlast the partition. s may be nil, or have no workspace.
func (s *Space) KeepWorkspace(ctx context.Context) error {
	if s == nil || s.workspace == nil {
		return nil
	}
	return s.shared.workspaces.check(s.workspace.Keep(ctx))
}

// FindOpenInWorkspace is [workspace.Tree.FindOpen] for the space's workspace, if it has one.
func (s *Space) FindOpenInWorkspace(hasWriter func(beneath.Entry) bool) string {
	if s.workspace == nil {
		return ""
	}
	return s.workspace.FindOpen(hasWriter)
}

// CollectWorkspace moves the changes in the space's workspace, if it has one, to its output, and frees the workspace. The program must
// have exited.
func (s *Space) CollectWorkspace(ctx context.Context) error {
	tree := s.workspace
	if tree == nil {
		return nil
	}
	pool := &s.shared.workspaces
	for _, o := range s.Outputs {
		if o.Target != sheaf.WorkingDir {
			continue
		}
		if err := pool.check(tree.Collect(ctx, o.Host)); err != nil {
			return err
		}
	}
	s.workspace = nil
	_ = pool.put(tree, s.owner) // the output is complete, and the next execution gets a new workspace
	return nil
}

package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/data/workspace"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Root is the directory below which executions have theirs:
//
//	<run>/<partition>.<attempt>/in0, …    the staged inputs
//	<run>/<partition>.<attempt>/shard     the task's list of them
//	<run>/<partition>.<attempt>/scratch   the task's own
//	<run>/<partition>.<attempt>/work      see [NeedsShellDir]
//	<run>/files                           those that travel with the job
//	<run>/broadcast-<n>/in0, …            the broadcast inputs
//	<run>/broadcast-<n>/sheaf-work/<n>    copies of those that belong to a workspace
//	+workers/<n>                          a [WorkerSpace]
//	<run>/spare-<n>                       emptied, for the next execution
type Root struct {
	// Copies, unless it is "", is a directory in scratch space for the inputs that would have to be copied here.
	Copies string
	// WorkerDirs has directories that are mounted already, by their targets, for a client in a pod. Its one worker uses those.
	WorkerDirs map[string]string

	dir      string
	released atomic.Uint64
	owners   sync.Map // the *workspacePool of each Request.Owner

	mu         sync.Mutex
	spares     []spare // oldest first
	broadcasts map[sheaf.RunID]*broadcasts
	inherited  map[sheaf.RunID][]string // directories of broadcast inputs that executions of an earlier process use
}

// OpenRoot opens the directory and creates it if it does not exist.
func OpenRoot(dir string) (*Root, error) {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return nil, fmt.Errorf("create the directory of executions: %w", err)
	}
	return &Root{dir: dir, broadcasts: map[sheaf.RunID]*broadcasts{}, inherited: map[sheaf.RunID][]string{}}, nil
}

// AttemptName is the name that Clean passes to keep.
func AttemptName(partition, attempt uint32) string {
	return strconv.FormatUint(uint64(partition), 10) + "." + strconv.FormatUint(uint64(attempt), 10)
}

// Clean removes the directories of all executions for which keep reports false.
func (r *Root) Clean(keep func(run sheaf.RunID, attempt string) bool) error {
	runs, err := os.ReadDir(r.dir)
	if err != nil {
		return fmt.Errorf("list the directories of executions: %w", err)
	}
	var errs []error
	for _, run := range runs {
		path := filepath.Join(r.dir, run.Name())
		attempts, err := os.ReadDir(path)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		id := sheaf.RunID(run.Name())
		running := slices.ContainsFunc(attempts, func(a fs.DirEntry) bool { return keep(id, a.Name()) })
		for _, a := range attempts {
			switch {
			case running && strings.HasPrefix(a.Name(), broadcastPrefix):
				r.mu.Lock()
				r.inherited[id] = append(r.inherited[id], filepath.Join(path, a.Name()))
				r.mu.Unlock()
			case !keep(id, a.Name()):
				errs = append(errs, rmtree.Tree(filepath.Join(path, a.Name())))
			}
		}
		_ = os.Remove(path) // fails if one is kept
	}
	return errors.Join(errs...)
}

// ForgetRun removes the empty directory of a finished run.
func (r *Root) ForgetRun(run sheaf.RunID) { _ = os.Remove(filepath.Join(r.dir, string(run))) }

// Request describes the directories that an execution needs.
type Request struct {
	Run                sheaf.RunID
	Partition, Attempt uint32
	Store              *store.Run
	Outputs            []sheaf.Output
	Inputs             []stage.Input
	Shard              sheaf.Shard // without the broadcast inputs
	Broadcasts         sheaf.Shard
	Whole              bool // the shard is all inputs: they are mounted in place if possible
	Stager             *stage.Stager
	BindFrom           int64 // replaces that of the Stager
	// Reusable is set if other executions of the run need the same directories, as partitions do.
	Reusable  bool
	ShellDir  bool             // see [NeedsShellDir]
	Workspace *sheaf.Workspace // from [Task.Workspace]
	NamedDirs *NamedDirs       // from [Task.NamedDirs]
	// Owner, if set, gets the same workspace each time, and nobody else gets it until [Root.ReleaseOwner].
	Owner string
	User  uint32 // of the task; 0 if it is the client's, or the driver chooses it
	// Open, if set, returns the Inputs.
	Open func(ctx context.Context) ([]stage.Input, error)
	// Gather, if set, writes the inputs of a reduce to a directory of the space. It may return a tree together with an error.
	Gather func(ctx context.Context, dir string) (*stage.Tree, error)

	allInputs []stage.Input // with the broadcast inputs
}

// Space is the directories of one execution.
type Space struct {
	Mounts  []*driverpb.Mount
	Outputs []output.Dir
	Aliases []output.Alias  // see [Space.NoteHostPaths]
	Scratch string          // "" if there is none
	Stdin   *driverpb.Stdin // nil if it is empty

	run       sheaf.RunID
	skeleton  rmtree.Skeleton // stays for the next execution; nil if nothing does
	dir       string
	moves     []move      // set by [WorkerSpace.Bind]
	copiesDir string      // see dirForCopies
	copies    uint64      // state of the inputs if they are writable copies; see inputState
	tree      *stage.Tree // nil if nothing was staged, or by an earlier process
	shared    *sharedTree // nil without broadcast inputs and a workspace

	workspace      *workspace.Tree // nil if there is none, or once it is collected
	workspaceDir   string          // its root
	workspaceBytes int64           // its disk space before the task
	owner          string
	stdin          *stage.Tree // the workspace's

	namedDirs    *NamedDirs // nil unless the task is a shell
	inputDirs    []string   // in the working directory
	renamed      []move     // those that were staged for this execution
	borrowed     []move     // those of borrowedTree
	borrowedTree *linkedTree
	borrowErr    error  // how the task has changed that
	workerDir    string // the working directory of the worker that it is bound to
	workerTrees  []move // the broadcast inputs that the worker needs there
}

// gatheredDir is the directory of a space for [Request.Gather].
const gatheredDir = "merged"

// ErrOutputs marks an error of Create at the output directories, and not at the inputs.
var ErrOutputs = errors.New("create the output directories")

// Create creates the directories. After an error none of them are left.
func (r *Root) Create(ctx context.Context, q Request) (*Space, error) {
	s := &Space{run: q.Run, dir: filepath.Join(r.dir, string(q.Run), AttemptName(q.Partition, q.Attempt))}
	if q.Reusable {
		if err := r.reuse(s); err != nil {
			return nil, err
		}
	}
	if err := r.create(ctx, s, q); err != nil {
		return nil, errors.Join(err, s.remove())
	}
	if q.Reusable && s.skeleton == nil {
		parts := []string{scratchName}
		if s.tree != nil && s.copiesDir == "" {
			parts = append(parts, s.tree.Skeleton...)
		}
		s.skeleton, _ = rmtree.NewSkeleton(s.dir, parts) // without one the space is not used again
	}
	if s.namedDirs = q.NamedDirs; q.NamedDirs != nil && !q.NamedDirs.IsWorker {
		if err := s.placeDirs(ctx, q); err != nil {
			return nil, errors.Join(fmt.Errorf("put the inputs and outputs into the working directory: %w", err), s.remove())
		}
	}
	return s, nil
}

const scratchName = "scratch"

func (r *Root) create(ctx context.Context, s *Space, q Request) (err error) {
	s.Scratch = filepath.Join(s.dir, scratchName)
	if s.skeleton == nil {
		if err := os.MkdirAll(s.Scratch, 0o755); err != nil {
			return fmt.Errorf("create the scratch directory: %w", err)
		}
	}
	if q.ShellDir {
		if err := os.MkdirAll(s.ShellDir(), 0o755); err != nil {
			return fmt.Errorf("create the working directory: %w", err)
		}
	}
	if q.Open != nil {
		if q.Inputs, err = q.Open(ctx); err != nil {
			return err
		}
	}
	if q.allInputs = q.Inputs; len(q.Broadcasts.Data) > 0 || q.Workspace != nil {
		if q.Inputs, err = r.addBroadcasts(ctx, s, q); err != nil {
			return err
		}
		s.mountInputs(s.shared.mounts)
	}
	if q.Workspace != nil {
		if err := r.addWorkspace(ctx, s, q); err != nil {
			return err
		}
		q.Shard, q.Inputs = withoutWorkspace(q.Workspace, q.Shard, q.Inputs)
	}
	s.copiesDir = r.dirForCopies(q, q.Inputs)
	if err := s.addInputs(ctx, q); err != nil {
		return err
	}
	if s.copiesDir != "" && q.NamedDirs.renames() {
		s.Scratch = filepath.Join(s.copiesDir, scratchName)
		if err := os.MkdirAll(s.Scratch, 0o755); err != nil {
			return fmt.Errorf("create the scratch directory: %w", err)
		}
	}
	if err := s.addOutputs(q); err != nil {
		return err
	}
	return s.chown(q.User)
}

func (s *Space) mountInputs(mounts []stage.Mount) {
	for _, m := range mounts {
		var files []*driverpb.BoundFile
		for _, f := range m.Files {
			files = append(files, &driverpb.BoundFile{Source: []byte(f.Host), Name: []byte(f.Name)})
		}
		s.Mounts = append(s.Mounts, &driverpb.Mount{Source: m.Host, Target: m.Target, ReadOnly: true, NoSymlinks: m.NoSymlinks,
			Files: files, Owned: sheaf.PathWithin(m.Host, filepath.Join(s.dir, gatheredDir))})
	}
}

// addInputs stages the inputs of the partition, or mounts them in place if it reads all of them and their source allows that.
func (s *Space) addInputs(ctx context.Context, q Request) (err error) {
	if len(q.Inputs) == 0 && q.Gather == nil {
		return nil
	}
	if s.tree, err = s.stageInputs(ctx, q); err != nil {
		return err
	}
	tree := s.tree
	s.mountInputs(tree.Mounts)
	if in := tree.Stdin; in != nil {
		s.Stdin = &driverpb.Stdin{Path: []byte(in.Host), Header: in.Header, Offset: in.Offset, Length: in.Length}
	}
	if !q.Stager.Links {
		s.copies = inputState(tree.Mounts)
	}
	return nil
}

func (s *Space) stageInputs(ctx context.Context, q Request) (*stage.Tree, error) {
	if q.Gather != nil {
		return q.Gather(ctx, filepath.Join(s.dir, gatheredDir))
	}
	if q.Whole {
		if tree, err := q.Stager.Whole(ctx, q.Inputs); sheaf.ClassOf(err) != sheaf.Unsupported {
			return tree, err
		}
	}
	stager := *q.Stager
	stager.BindFrom = q.BindFrom
	stager.NoHardLinks = s.copiesDir != "" // stamps expect links only on the disk of the root
	return stager.Stage(ctx, cmp.Or(s.copiesDir, s.dir), q.Shard, q.Inputs)
}

// addOutputs creates the output directories in the store.
func (s *Space) addOutputs(q Request) error {
	if len(q.Outputs) == 0 {
		return nil
	}
	names := make([]string, len(q.Outputs))
	for i, o := range q.Outputs {
		names[i] = o.Name
	}
	dirs, err := q.Store.OutputDirs(store.Key{Partition: int(q.Partition), Attempt: q.Attempt}, names)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOutputs, err)
	}
	for i := range dirs {
		dirs[i].Target, dirs[i].Header = q.Outputs[i].Path, q.Outputs[i].Header
		dirs[i].HasTables = output.ChecksTables(q.Outputs[i])
		m := &driverpb.Mount{Source: dirs[i].Host, Target: dirs[i].Target}
		if m.Target == sheaf.WorkingDir && q.Workspace != nil {
			m.Source = filepath.Join(s.workspaceDir, q.Workspace.Dir)
		}
		s.Mounts = append(s.Mounts, m)
	}
	s.Outputs = dirs
	return nil
}

// MarkExclusive marks the mounts whose sources no other execution uses.
func (s *Space) MarkExclusive(mounts []*driverpb.Mount) {
	for _, m := range mounts {
		isOutput := slices.ContainsFunc(s.Outputs, func(o output.Dir) bool { return o.Host == m.GetSource() })
		if isOutput || !s.isShared(m) && (s.workspaceDir == "" || !sheaf.PathWithin(m.GetSource(), s.workspaceDir)) {
			m.Exclusive = true
		}
	}
}

// NoteHostPaths records that the task finds its inputs at the sources of their mounts, so that its outputs may be named after those.
func (s *Space) NoteHostPaths(inputs []sheaf.Input) {
	s.Aliases = nil
	for _, m := range s.Mounts {
		if slices.ContainsFunc(inputs, func(in sheaf.Input) bool { return in.Mount == m.GetTarget() }) {
			s.Aliases = append(s.Aliases, output.Alias{Host: m.GetSource(), Mount: m.GetTarget()})
		}
	}
}

// NoteNamedDirs is like [Space.NoteHostPaths] for a shell that has mounts, and sees its working directory at a path of the host.
func (s *Space) NoteNamedDirs(workDir string) {
	if s.namedDirs == nil {
		return
	}
	s.Aliases = nil
	for _, in := range s.namedDirs.Inputs {
		s.Aliases = append(s.Aliases, output.Alias{Host: filepath.Join(workDir, in.Name), Mount: in.Mount})
	}
}

// Reattach returns the space of an execution that an earlier process started.
func (r *Root) Reattach(run sheaf.RunID, partition, attempt uint32, outputs []output.Dir, aliases []output.Alias) *Space {
	s := &Space{dir: filepath.Join(r.dir, string(run), AttemptName(partition, attempt)), Outputs: outputs, Aliases: aliases}
	s.Scratch = filepath.Join(s.dir, scratchName)
	return s
}

// Verify checks that no input changed since the split; see stage.Tree.Verify.
func (s *Space) Verify() error {
	if s.borrowErr != nil {
		return s.borrowErr
	}
	if s.shared != nil {
		if err := s.shared.check(); err != nil {
			return err
		}
	}
	if s.stdin != nil {
		if err := s.stdin.Verify(); err != nil {
			return err
		}
	}
	if s.tree == nil {
		return nil
	}
	return s.tree.Verify()
}

// LostStoredInput reports whether the outcome of the task says nothing; see [stage.Tree.LostStoredFile].
func (s *Space) LostStoredInput(hasFailed bool) bool {
	return s.tree.LostStoredFile(hasFailed) || s.shared != nil && s.shared.tree.LostStoredFile(hasFailed)
}

// remove removes everything except the output directories, which belong to the store.
func (s *Space) remove() error {
	s.tree.Close()
	s.tree = nil // its files are below dir
	return errors.Join(s.releaseShared(), rmtree.Tree(s.dir), removeCopies(s.copiesDir))
}

func (s *Space) releaseShared() (err error) {
	s.giveBack()
	if s.workspace != nil { // its state is unknown
		err = s.workspace.Remove()
	}
	shared := s.shared
	s.shared, s.workspace = nil, nil
	return errors.Join(err, shared.release())
}

// Used returns the bytes on disk below the outputs and the scratch directory, and those added to the workspace. Files that vanish meanwhile
// don't count. It stops counting past limit.
func (s *Space) Used(limit int64) int64 {
	var used int64
	count := func(name string, d fs.DirEntry, err error) error {
		if slices.Contains(s.inputDirs, name) {
			return fs.SkipDir
		}
		if err != nil {
			return nil //nolint:nilerr // counted the next time, or never there
		}
		info, err := d.Info()
		if err != nil {
			return nil //nolint:nilerr // it vanished
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			used += st.Blocks * 512
		} else {
			used += info.Size()
		}
		if used > limit {
			return fs.SkipAll
		}
		return nil
	}
	if s.workspaceDir != "" {
		used = -s.workspaceBytes
		_ = filepath.WalkDir(s.workspaceDir, count)
		used = max(used, 0)
	}
	_ = filepath.WalkDir(s.Scratch, count)
	_ = filepath.WalkDir(s.ShellDir(), count)
	_ = filepath.WalkDir(s.CheckpointDir(), count)
	for _, o := range s.Outputs {
		if used > limit {
			break
		}
		_ = filepath.WalkDir(o.Host, count)
	}
	return used
}

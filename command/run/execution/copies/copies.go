// Package copies runs tasks on copies of the caller's files, and brings back what they have changed.
package copies

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

const (
	// piecesDir exists only in the working directory of a remote task.
	piecesDir = workdir.ReservedPrefix + "pieces"
	// changesOutput is the output with the new and changed files of a task.
	changesOutput = "files"
)

// Transport sends the project and the items of one run to the nodes, and receives the files that tasks have created or changed.
type Transport struct {
	ui      *output.UI
	client  *api.Client
	in      execution.Inputs
	scratch *execution.Scratch

	// Describe sets these, as far as it gets.
	history  *project.History
	keeper   *upload.Keeper
	receiver *receiver
	reporter *reporter
	direct   *directUploads // nil unless nodes may send outputs to the bucket
}

// New returns the transport of a run.
func New(ui *output.UI, client *api.Client, in execution.Inputs, temp *execution.Scratch) *Transport {
	return &Transport{ui: ui, client: client, in: in, scratch: temp}
}

// UseWorkspace makes the tasks of a job start in a workspace instead of the caller's directory.
func UseWorkspace(job *sheaf.Job, w *sheaf.Workspace) {
	delete(job.Task.Config, sheaf.WorkDirArgument)
	job.Task.Workspace = w
	job.Outputs = []sheaf.Output{{Name: changesOutput, Path: sheaf.WorkingDir, Merge: sheaf.MergeNone, OnConflict: sheaf.ConflictError}}
}

// Describe sets the command of a job, and uploads its files as inputs. configure gives its tasks the workspace that has them.
func (t *Transport) Describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error) {
	w := t.in.Work
	stdin, err := t.scratch.SpoolStdin(ctx, t.ui, w)
	if err != nil {
		return nil, err
	}
	t.history = openHistory()
	tree, err := project.New(t.history)
	if err != nil {
		return nil, err
	}
	paths := newLayout(t.ui, w, tree)
	paths.rewrite(w)
	selected, err := selectFiles(ctx, w, tree)
	if err != nil {
		return nil, err
	}
	t.ui.Warn(selected.warnings...)

	if err := w.DescribeCommand(spec, t.in.Out.Staging); err != nil {
		return nil, err
	}
	workspace := &sheaf.Workspace{Dir: tree.WorkDir(), Dirs: w.OutDirTemplates(spec.Split, sheaf.EscapeTemplate(paths.remoteOut))}
	for _, column := range workload.AddColumns(spec.Split, "file", selected.ownPaths) {
		workspace.Files = append(workspace.Files, "${"+sheaf.RowReference(column)+"}")
	}
	generated, err := t.addGenerated(ctx, tree, spec, workspace, stdin)
	if err != nil {
		return nil, err
	}
	if needsUmask(w, workload.CallerUmask) {
		tree.Umask = fs.FileMode(workload.CallerUmask)
		spec.Argv = slices.Concat(w.ShellCommand(fmt.Sprintf(`umask %03o && exec "$@"`, workload.CallerUmask)), spec.Argv)
	}

	t.keeper = upload.NewKeeper(ctx, t.ui, t.client)
	t.receiver = newReceiver(t.in, paths, selected.tasks, t.keeper)
	t.in.Out.OnTable = t.receiver.files.NoteResult
	if err := t.upload(ctx, tree, generated, spec, workspace); err != nil {
		return nil, err
	}
	return func(job *sheaf.Job) { UseWorkspace(job, workspace) }, nil
}

// needsUmask reports whether a script has to give tasks the caller's umask. An image may have no shell that could.
func needsUmask(w *workload.Work, umask int) bool {
	return umask != workload.UsualUmask && !w.Request.Image.IsSet()
}

// upload sends each layer of files, and adds it to the job as an input.
func (t *Transport) upload(ctx context.Context, tree *project.Tree, generated []upload.File, spec *flagjob.InPlace,
	w *sheaf.Workspace) error {
	for _, layer := range []struct {
		name      string
		input     *string
		files     []upload.File
		broadcast bool
	}{
		{"project", &w.Project, tree.Files(project.Private), true},
		{"shared", &w.Shared, tree.Files(project.Shared), true},
		{"items", &w.Items, slices.Concat(tree.Files(project.Own), generated), false},
	} {
		if len(layer.files) == 0 {
			continue
		}
		printer := upload.Printers(t.ui)("the " + layer.name + " files")
		files := upload.Tree{Root: tree.Root(), Files: layer.files, ByTime: t.in.Work.Request.Resume.ByTime}
		sent, err := t.keeper.Send(ctx, files, printer)
		if err != nil {
			return err
		}
		*layer.input = layer.name
		input := sheaf.Input{Name: layer.name, Source: sent.URL, Mount: "/sheaf-" + layer.name, Broadcast: layer.broadcast}
		spec.Inputs = append(slices.Clip(spec.Inputs), input)
	}
	return nil
}

// openHistory opens the list of the files that earlier runs have returned. If it returns nil, they travel like any others.
func openHistory() *project.History {
	state, err := statedir.Open("returned")
	if err != nil {
		return nil
	}
	defer state.Close()
	state.Describe(nil, statedir.Description{Command: "(the files that tasks on copies have returned)", IsLasting: true})
	if index, err := statedir.OpenShared("directories"); err == nil {
		project.FollowRename(state.Path, index.Path)
		index.Close()
	}
	history, _ := project.OpenHistory(state.Path)
	return history
}

// Deliver makes the nodes of a run keep its outputs only until this command has placed them. With -direct it offers them the bucket.
func (t *Transport) Deliver(ctx context.Context, id sheaf.RunID, job *sheaf.Job) {
	req := t.in.Work.Request
	var d delivery.Delivery
	if req.Remote.Direct && t.in.Out.Uploads != nil {
		paths := t.receiver.layout
		var err error
		if t.direct, d, err = offerBucket(ctx, t.in, id, paths.tree.Name(paths.remoteOut)+"/"); err != nil {
			t.ui.Warnf("-direct has no effect, so the outputs pass through this machine: %s", phrase.WithHint(err))
		}
	}
	workload.SetMeta(job, delivery.Meta, d.String())
	t.reporter = &reporter{client: t.client, run: id, destination: destinationName(req), isTemporary: !req.On.Standing,
		uploads: t.in.Out.Uploads}
	t.reporter.start(ctx)
}

// destinationName says where the outputs of a command go, for people on other machines.
func destinationName(req *request.Request) string {
	if req.Output.Bucket != nil {
		return req.Output.Name()
	}
	dir, _ := filepath.Abs(req.Output.Dir) // without a working directory, nothing was sent
	host, _ := os.Hostname()               // it only helps people
	return host + ":" + dir
}

// Attach makes a submission download the files of its partitions, and move them into place.
func (t *Transport) Attach(s *execution.Submission) {
	d := downloader{client: t.client, run: s.ID, layout: t.receiver.layout, out: t.in.Out.Dir, scratch: t.scratch,
		isFetching: &t.reporter.isFetching,
		exactModes: workload.CallerUmask == workload.UsualUmask || needsUmask(t.in.Work, workload.CallerUmask)}
	if d.maxBytes, d.direct = math.MaxInt64, t.direct; t.in.Out.Uploads != nil {
		d.maxBytes = t.in.Out.Uploads.MaxBytes()
	}
	var succeeded []int // of the batch, in its order
	s.Prefetch = func(_ context.Context, batch []api.Ended) {
		succeeded, t.receiver.downloads = nil, nil
		for _, e := range batch {
			if e.State != sheaf.PartitionFailed {
				succeeded = append(succeeded, e.Partition)
			}
		}
	}
	s.FetchFiles = func(ctx context.Context, e api.Ended) uint32 {
		if fetched := t.receiver.downloads[e.Partition]; fetched == nil {
			t.receiver.downloads = d.fetchBatch(ctx, succeeded[slices.Index(succeeded, e.Partition):])
		} else if fetched.attempt(e) != e.Attempt { // either may be outdated
			fetched.discard()
			maps.Copy(t.receiver.downloads, d.fetchBatch(ctx, []int{e.Partition}))
		}
		return t.receiver.downloads[e.Partition].attempt(e)
	}
	s.Files, s.Handled, s.FetchFailed = t.receiver, t.reporter.add, d.fetchFailed
}

// WarnAboutRun names the files that tasks have looked for, and that did not travel.
func (t *Transport) WarnAboutRun() { t.ui.WarnLines(t.receiver.missed.Warning(t.receiver.needed)) }

// Close releases the uploads, and reports what has not come back as it was.
func (t *Transport) Close() {
	if t.reporter != nil {
		placed := t.reporter.close()
		if err := t.direct.close(t.client, placed); err != nil {
			t.ui.Warnf("incomplete uploads may remain in the bucket: %s", phrase.WithHint(err))
		}
	}
	t.keeper.Close()
	t.history.Close()
	if t.receiver != nil {
		t.receiver.finish(t.ui)
	}
}

package run

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/internal/workdir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// These directories exist only in the working directory of a remote task.
	remoteOutDir, remotePiecesDir = workdir.ReservedPrefix + "out", workdir.ReservedPrefix + "pieces"
	// changesOutput is the output with the new and changed files of a task.
	changesOutput = "files"
	// maxOwnPaths limits the columns that a member's paths add to every row. Further paths, as of a glob, go to all tasks.
	maxOwnPaths = 16
)

// uploads sends the project and the items to the nodes, and receives the files that tasks have created or changed.
type uploads struct {
	*clusterTarget
	tree     *project.Tree
	history  *project.History
	keeper   *upload.Keeper
	receiver *project.Receiver
	tasks    []project.Task // by partition; empty for a command without items
	missed   *project.Missed

	remoteOut string // the directory that stands for -o in a task
	localOut  string // -o, if remoteOut is beside it

	downloads map[int]*download // of the partitions that are not committed yet
	deleted   map[string]int    // how many files a task has deleted, by the first of them: all workers delete the same ones
	oneDelete string            // an example
	nearPiece bool              // a task has returned a file in remotePiecesDir
}

// useWorkspace makes the tasks of a job start in a workspace instead of the caller's directory.
func useWorkspace(job *sheaf.Job, w *sheaf.Workspace) {
	delete(job.Task.Config, sheaf.WorkDirArgument)
	job.Task.Workspace = w
	job.Outputs = []sheaf.Output{{Name: changesOutput, Path: sheaf.WorkingDir, Merge: sheaf.MergeNone, OnConflict: sheaf.ConflictError}}
}

func (t *uploads) describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error) {
	stdin, err := t.spoolStdin(ctx)
	if err != nil {
		return nil, err
	}
	t.openHistory()
	if t.tree, err = project.New(t.history); err != nil {
		return nil, err
	}
	t.command.SetRewrite(func(name string) string {
		if t.pieces != nil && t.pieces.Dir() != "" && strings.HasPrefix(name, t.pieces.Dir()) {
			return remotePiecesDir + filepath.ToSlash(name[len(t.pieces.Dir()):])
		}
		return t.tree.Relative(name)
	})
	t.placeRemoteOut()
	outDir := sheaf.EscapeTemplate(t.remoteOut)
	if !t.command.NeedsRelativeOut() { // as on this machine
		outDir = "${" + workdir.Reference + "}/" + outDir
	}
	t.command.SetOutDir(outDir)
	own, err := t.selectFiles(ctx)
	if err != nil {
		return nil, err
	}
	t.UI.Warn(t.tree.Warnings()...)
	if t.missed = t.tree.NewMissed(journal.NewScope(t.resumeFlags.ignore)); t.journal != nil {
		t.tree.OnReturn = t.journal.NoteReturn
	}
	t.receiver, t.deleted = t.tree.NewReceiver(), map[string]int{}
	if err := t.describeCommand(spec); err != nil {
		return nil, err
	}
	w := &sheaf.Workspace{Dir: t.tree.WorkDir(), Dirs: t.outDirTemplates(spec.Split, sheaf.EscapeTemplate(t.remoteOut))}
	for _, column := range addColumns(spec.Split, "file", own) {
		w.Files = append(w.Files, "${"+sheaf.RowReference(column)+"}")
	}
	generated, err := t.addGenerated(ctx, spec.Split, w, stdin)
	if err != nil {
		return nil, err
	}
	checkpoints, err := t.sendCheckpoints(spec, w)
	if err != nil {
		return nil, err
	}
	spec.Argv = t.applyUmask(spec.Argv)
	t.keeper = t.newKeeper(ctx)
	for _, layer := range []struct {
		name  string
		input *string
		files []upload.File
	}{{"project", &w.Project, t.tree.Files(project.Private)}, {"shared", &w.Shared, t.tree.Files(project.Shared)},
		{"items", &w.Items, slices.Concat(t.tree.Files(project.Own), generated, checkpoints)}} {
		if len(layer.files) == 0 {
			continue
		}
		sent, err := t.keeper.Send(ctx, upload.Tree{Root: t.tree.Root(), Files: layer.files},
			t.uploadProgress("the "+layer.name+" files"))
		if err != nil {
			return nil, err
		}
		*layer.input = layer.name
		spec.Inputs = append(slices.Clip(spec.Inputs), sheaf.Input{Name: layer.name, Source: sent.URL, Mount: "/sheaf-" + layer.name,
			Broadcast: layer.input != &w.Items})
	}
	return func(job *sheaf.Job) { useWorkspace(job, w) }, nil
}

// newKeeper returns what sends the files of a run, and sends them again if their node is lost.
func (t *clusterTarget) newKeeper(ctx context.Context) *upload.Keeper {
	return upload.NewKeeper(ctx, t.client, func(err error) {
		t.UI.Warnf("a node with uploaded files is lost, and they cannot be sent again: %s\n"+
			"tasks that need them fail unless it returns; then repeat the command", output.Escape(err.Error()))
	})
}

// openHistory opens the list of the files that earlier runs have returned. Without it, they travel.
func (t *uploads) openHistory() {
	if state, err := statedir.Open("returned"); err == nil {
		defer state.Close()
		if index, err := statedir.OpenShared("directories"); err == nil {
			project.FollowRename(state.Path, index.Path)
			index.Close()
		}
		t.history, _ = project.OpenHistory(state.Path)
	}
}

// selectFiles fills the tree, and returns the paths that each member of the plan needs for itself.
func (t *uploads) selectFiles(ctx context.Context) (own [][]string, err error) {
	tree := t.tree
	tree.Single = t.once()
	if dir := t.outputFlags.dir; dir != "" {
		if tree.Omit(dir); filepath.IsLocal(dir) {
			tree.AddDir(dir)
		}
	}
	if archive := t.setupFlags.image.archive; archive != "" { // it travels by itself
		tree.Omit(archive)
	}
	for item := range t.list.Len() {
		for _, file := range t.list.Files(item) {
			tree.Omit(file)
		}
	}
	for _, name := range t.resumeFlags.with {
		if err := tree.AddWith(name); err != nil {
			return nil, err
		}
	}
	for _, name := range t.resumeFlags.matched {
		if err := tree.AddMatch(name); err != nil {
			return nil, err
		}
	}
	fixed, ofMember := t.command.Names()
	for _, name := range fixed {
		if err := tree.AddNamed(name.Text, name.Glob); err != nil {
			return nil, err
		}
	}
	for partition := 0; t.plan != nil && !t.once() && partition < t.plan.Len(); partition++ {
		var values []string
		for member := range t.plan.Members(partition) {
			values = append(values, t.list.Values(member)...)
			paths, err := t.selectOwn(member, ofMember(member))
			if err != nil {
				return nil, err
			}
			own = append(own, paths)
		}
		t.tasks = append(t.tasks, project.Task{Partition: partition, Author: project.NewAuthor(t.command.Typed(), values)})
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	if err := t.noteFinished(ctx, ofMember); err != nil {
		return nil, err
	}
	if err := tree.ShareValues(); err != nil {
		return nil, err
	}
	for _, dir := range t.remoteFlags.projects {
		if err := tree.AddProject(dir, false); err != nil {
			return nil, err
		}
	}
	if len(t.remoteFlags.projects) == 0 {
		if err := tree.AddProject(".", true); err != nil {
			return nil, err
		}
	}
	for _, dir := range t.setupFlags.imported {
		if _, err := os.Stat(dir); err == nil && !filepath.IsLocal(dir) && !tree.SendsToAll(path.Clean(dir)) {
			if err := tree.AddProject(dir, true); err != nil {
				return nil, err
			}
		}
	}
	t.completeOwn(own)
	return own, nil
}

// noteFinished notes the files that the command names for the members that do not run.
func (t *uploads) noteFinished(ctx context.Context, ofMember func(member int) []cmdline.Name) error {
	runs := make([]bool, t.list.Len())
	for partition := range t.tasks {
		for _, item := range t.plan.Items(partition) {
			runs[item] = true
		}
	}
	for item := 0; item < len(runs) && len(t.tasks) > 0 && ctx.Err() == nil; item++ {
		for member, end := t.list.Members(item); member < end && !runs[item]; member++ {
			for _, name := range ofMember(member) {
				_, _ = t.tree.NoteOwn(name.Text, name.Glob, t.itemPath(member)) // what cannot travel is in no project
			}
		}
	}
	return ctx.Err()
}

// itemPath returns the name by which a task finds the file of a member, or "" if the items are no files.
func (t *uploads) itemPath(member int) string {
	if t.list.Kind != items.Files {
		return ""
	}
	return t.tree.Relative(t.list.Values(member)[0])
}

// completeOwn adds the files that are named after each member to its paths, and notes what each task sees.
func (t *uploads) completeOwn(own [][]string) {
	for partition := range t.tasks {
		for member := range t.plan.Members(partition) {
			if own[0] = slices.DeleteFunc(own[0], t.tree.SendsToAll); t.list.Kind == items.Files {
				own[0] = append(own[0], t.tree.AddSiblings(t.list.Values(member)[0], maxOwnPaths-len(own[0]))...)
			}
			t.tasks[partition].Own, own = append(t.tasks[partition].Own, own[0]...), own[1:]
		}
	}
}

// selectOwn adds a member's file, and those that the command derives from it.
func (t *uploads) selectOwn(member int, names []cmdline.Name) (own []string, err error) {
	item := t.itemPath(member)
	if item != "" {
		if own, err = t.tree.AddItem(item); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		paths, err := t.tree.AddOwn(name.Text, name.Glob, item, maxOwnPaths-len(own))
		if err != nil {
			return nil, err
		}
		own = append(own, paths...)
	}
	return slices.Compact(own), nil
}

// addGenerated gives the tasks their pieces, or the spooled stdin, and returns these as files of the items' upload.
func (t *uploads) addGenerated(ctx context.Context, split *sheaf.Split, w *sheaf.Workspace, stdin string) (files []upload.File, err error) {
	if stdin != "" {
		w.Stdin = path.Join(remotePiecesDir, "stdin")
		return []upload.File{{Path: t.tree.Name(w.Stdin), From: stdin}}, nil
	}
	if t.pieces == nil {
		return nil, nil
	}
	name := func(item int) string { return path.Join(remotePiecesDir, strconv.Itoa(item), t.list.Piece(item).Name) }
	for partition := range t.plan.Len() {
		item := t.pieceIndex(partition)
		size, err := t.pieces.Size(ctx, item)
		if err != nil {
			return nil, err
		}
		files = append(files, upload.File{Path: t.tree.Name(name(item)), Size: size,
			Open: func() (io.ReadCloser, error) { return t.pieces.Open(ctx, item), nil }})
	}
	piece := t.addPartitionColumns(split, "piece", "", func(partition int) []string {
		return []string{name(t.pieceIndex(partition))}
	})
	if t.pieceFlags.pipe {
		w.Stdin = piece[0]
	} else {
		w.Files = append(w.Files, piece...)
	}
	return files, nil
}

func (t *uploads) close() {
	t.keeper.Close()
	t.history.Close()
	if t.receiver != nil {
		if err := t.receiver.Finish(); err != nil {
			t.UI.Warnf("directories did not get the permissions that tasks gave them: %v", err)
		}
	}
	t.UI.Warn(t.returnWarnings()...)
}

// returnWarnings describes what tasks have done to their files and has not come back as it was.
func (t *uploads) returnWarnings() (list []string) {
	if t.receiver == nil {
		return nil
	}
	list = append(t.receiver.Warnings(), t.receiver.KeptWarnings()...)
	if t.nearPiece {
		list = append(list, "the command wrote files next to its temporary pieces, in "+remotePiecesDir+
			"\nadd -o DIR, and name the output with {out}")
	}
	if len(t.deleted) > 0 {
		count := 0
		for _, n := range t.deleted {
			count += n
		}
		list = append(list, fmt.Sprintf("deletions do not come back: tasks deleted %s that you still have, such as %q",
			output.Count(max(count, 1), "file"), t.oneDelete))
	}
	return list
}

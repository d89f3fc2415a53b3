package copies

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/run/workload"
)

// maxOwnPaths limits the columns that a member's paths add to every row. Further paths, as of a glob, go to all tasks.
const maxOwnPaths = 16

// selection has the files that are not sent to all tasks.
type selection struct {
	ownPaths [][]string      // by member of the plan
	tasks    []returned.Task // by partition; empty for a command without items
	warnings []string
}

// selector fills a tree with the files that the tasks need.
type selector struct {
	work     *workload.Work
	tree     *project.Tree
	files    *project.Builder
	ofMember func(member int) []cmdline.Name // what the command derives from an item
}

func selectFiles(ctx context.Context, w *workload.Work, tree *project.Tree) (selected selection, err error) {
	fixed, ofMember := w.Command.Names()
	s := selector{work: w, tree: tree, files: project.NewBuilder(tree), ofMember: ofMember}
	s.files.Single = w.Once()
	s.omitFromProject()
	if err := s.addForAll(fixed); err != nil {
		return selected, err
	}
	if w.Plan != nil && !w.Once() {
		if selected, err = s.addMembers(ctx); err != nil {
			return selected, err
		}
		if err := s.noteFinished(ctx); err != nil {
			return selected, err
		}
	}
	if err := s.files.ShareValues(); err != nil {
		return selected, err
	}
	if err := s.addProjects(); err != nil {
		return selected, err
	}
	s.addSiblings(selected)
	selected.warnings = s.files.Warnings()
	return selected, nil
}

// omitFromProject leaves out the earlier outputs, and what travels in another way.
func (s selector) omitFromProject() {
	req := s.work.Request
	if dir := req.Output.Dir; dir != "" {
		s.files.Omit(dir)
		if filepath.IsLocal(dir) && req.Output.Bucket == nil {
			s.files.AddDir(dir)
		}
	}
	if req.Image.Archive != "" {
		s.files.Omit(req.Image.Archive)
	}
	for item := range s.work.List.Len() {
		for _, file := range s.work.List.Files(item) {
			s.files.Omit(file)
		}
	}
}

// addForAll adds the files of -with, and those that the command names for all tasks.
func (s selector) addForAll(named []cmdline.Name) error {
	for _, name := range s.work.Request.Resume.With {
		if err := s.files.AddWith(name); err != nil {
			return err
		}
	}
	for _, name := range s.work.Request.Resume.Matched {
		if err := s.files.AddMatch(name); err != nil {
			return err
		}
	}
	for _, name := range named {
		if err := s.files.AddNamed(name.Text, name.Glob); err != nil {
			return err
		}
	}
	return nil
}

// addMembers adds the files of each member that runs.
func (s selector) addMembers(ctx context.Context) (selected selection, err error) {
	w := s.work
	for partition := range w.Plan.Len() {
		var values []string
		for member := range w.Plan.Members(partition) {
			values = append(values, w.List.Values(member)...)
			paths, err := s.addMember(member)
			if err != nil {
				return selected, err
			}
			selected.ownPaths = append(selected.ownPaths, paths)
		}
		selected.tasks = append(selected.tasks,
			returned.Task{Partition: partition, Author: project.NewAuthor(w.Command.Identity(), values)})
		if ctx.Err() != nil {
			return selected, ctx.Err()
		}
	}
	return selected, nil
}

// addMember adds a member's file, and those that the command derives from it.
func (s selector) addMember(member int) (own []string, err error) {
	item := s.itemPath(member)
	if item != "" {
		if own, err = s.files.AddItem(item); err != nil {
			return nil, err
		}
	}
	for _, name := range s.ofMember(member) {
		paths, err := s.files.AddOwn(name.Text, name.Glob, item, maxOwnPaths-len(own))
		if err != nil {
			return nil, err
		}
		own = append(own, paths...)
	}
	return slices.Compact(own), nil
}

// itemPath returns the name by which a task finds the file of a member, or "" if the items are no files.
func (s selector) itemPath(member int) string {
	if s.work.List.Kind != items.Files {
		return ""
	}
	return s.tree.Relative(s.work.List.Values(member)[0])
}

// noteFinished notes the files that the command names for the members that do not run, so that they are not taken for the project's.
func (s selector) noteFinished(ctx context.Context) error {
	w := s.work
	runs := make([]bool, w.List.Len())
	for partition := range w.Plan.Len() {
		for _, item := range w.Plan.Items(partition) {
			runs[item] = true
		}
	}
	for item := range runs {
		if ctx.Err() != nil {
			break
		}
		if runs[item] {
			continue
		}
		for member, end := w.List.Members(item); member < end; member++ {
			for _, name := range s.ofMember(member) {
				_, _ = s.files.NoteOwn(name.Text, name.Glob, s.itemPath(member)) // what cannot travel is in no project
			}
		}
	}
	return ctx.Err()
}

// addProjects adds the directories of -project or else the working directory, and the user's packages outside them.
func (s selector) addProjects() error {
	dirs, limited := s.work.Request.Remote.Projects, false
	if len(dirs) == 0 {
		dirs, limited = []string{"."}, true
	}
	for _, dir := range dirs {
		if err := s.files.AddProject(dir, limited); err != nil {
			return err
		}
	}
	for _, dir := range s.work.Software.Imported {
		_, err := os.Stat(dir)
		if err != nil || filepath.IsLocal(dir) || s.tree.SendsToAll(path.Clean(dir)) {
			continue
		}
		if err := s.files.AddProject(dir, true); err != nil {
			return err
		}
	}
	return nil
}

// addSiblings adds the files that are named after each member to its paths, and notes what each task sees.
func (s selector) addSiblings(selected selection) {
	w, next := s.work, 0
	for partition := range selected.tasks {
		task := &selected.tasks[partition]
		for member := range w.Plan.Members(partition) {
			own := slices.DeleteFunc(selected.ownPaths[next], s.tree.SendsToAll)
			if w.List.Kind == items.Files {
				own = append(own, s.files.AddSiblings(w.List.Values(member)[0], maxOwnPaths-len(own))...)
			}
			selected.ownPaths[next] = own
			task.Own = append(task.Own, own...)
			next++
		}
	}
}

package checkout

import (
	"context"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// treeDir is the workspace below checkout.WorkDir, which itself has the files of the task's setup.
	treeDir = "tree"
	// stdinDir has the stdin of a task with a workspace, below checkout.RootDir.
	stdinDir = "/sheaf-stdin"
)

// stageWorkspace stages a partition with a workspace in dir, as for an execution. It returns the directories with their names in the
// archive.
func stageWorkspace(ctx context.Context, dir string, q sandbox.Request, m *checkout.Manifest) (mounts []stage.Mount, err error) {
	root, err := sandbox.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	space, err := root.Create(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, mount := range space.Mounts {
		mounts = append(mounts, stage.Mount{Host: mount.GetSource(), Target: checkout.RootDir + mount.GetTarget()})
	}
	stdin := string(space.Stdin.GetPath())
	if stdin != "" && m.Stdin == nil {
		m.Stdin = []byte(path.Join(stdinDir, filepath.Base(stdin)))
		mounts = append(mounts, stage.Mount{Host: filepath.Dir(stdin), Target: checkout.RootDir + stdinDir})
	}
	m.Dir = path.Join(treeDir, q.Workspace.Dir)
	return append(mounts, stage.Mount{Host: space.WorkspaceDir(), Target: path.Join(checkout.WorkDir, treeDir)}), nil
}

// isMounted reports whether a task sees an input at its mount, and not in its workspace.
func isMounted(job *sheaf.Job, input string) bool {
	w := job.Task.Workspace
	return w == nil || !slices.Contains([]string{w.Project, w.Shared, w.Items}, input)
}

package drivers

import (
	"fmt"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/workdir"
	"github.com/sheaf-run/agent/sheaf"
)

// WorkingDir describes the mounts in an execution's working directory.
type WorkingDir struct {
	Output string            // directory of the host that is the working directory; "" lets the driver choose
	Files  []*driverpb.Mount // the job's own files; their targets are relative
}

// WorkspaceMount is the target of the mount with all of a workspace. Containers get it in addition to the working directory.
const WorkspaceMount = workdir.Mount

// InWorkspace returns the path of the working directory below [WorkspaceMount], or "" if the mounts have no workspace.
func (d WorkingDir) InWorkspace(mounts []*driverpb.Mount) string {
	for _, m := range mounts {
		if m.GetTarget() == WorkspaceMount && sheaf.PathWithin(d.Output, m.GetSource()) {
			return WorkspaceMount + d.Output[len(m.GetSource()):]
		}
	}
	return ""
}

// CutWorkingDir separates the mounts in the working directory from those at absolute paths.
func CutWorkingDir(mounts []*driverpb.Mount) (dir WorkingDir, others []*driverpb.Mount, err error) {
	for i, m := range mounts {
		t := m.GetTarget()
		switch {
		case path.IsAbs(t):
			if others != nil {
				others = append(others, m)
			}
			continue
		case t == sheaf.WorkingDir:
			dir.Output = m.GetSource()
		case !filepath.IsLocal(t) || path.Clean(t) != t:
			return dir, nil, fmt.Errorf("mount %s: not a clean path in the working directory", t)
		default:
			dir.Files = append(dir.Files, m)
		}
		if others == nil { // the first in the working directory
			others = append(make([]*driverpb.Mount, 0, len(mounts)), mounts[:i]...)
		}
	}
	if others == nil {
		others = mounts
	}
	return dir, others, nil
}

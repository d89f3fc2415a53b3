package stage

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// hasUser reports whether the input is read for a user with fewer permissions than the agent.
func (in Input) hasUser() bool {
	r, ok := in.Source.(source.Restricted)
	return ok && r.HasUser()
}

// openRoot opens the root directory of an input. The path of a local source had no links when it was checked against the client's roots,
// once for the run. So a link in it is new, and may lead anywhere.
func (in Input) openRoot(root string) (fd int, err error) {
	if _, checked := in.Source.(source.Restricted); checked {
		fd, err = openNoFollow(root)
	} else {
		fd, err = unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	}
	if errors.Is(err, unix.ENOTDIR) {
		return noDir, sheaf.Conflict.Errorf("input %q: a directory in the path %q was replaced during the run", in.Name, root).
			WithHint("run the job again on files that do not change")
	}
	if err != nil {
		return noDir, fmt.Errorf("open input %q: %w", in.Name, &os.PathError{Op: "open", Path: root, Err: err})
	}
	return fd, nil
}

// rootMount returns the mount of an input from its original location.
func (in Input) rootMount(root string) Mount {
	_, checked := in.Source.(source.Restricted)
	return Mount{Host: root, Target: in.Mount, ReadOnly: true, NoSymlinks: checked}
}

// checkFile returns an error if the input's user may not read a file of this host. In the tree, its directories no longer protect it.
func (in Input) checkFile(host string) error {
	if r, ok := in.Source.(source.Restricted); ok {
		return r.CheckFile(host)
	}
	return nil
}

// checkMount returns an error if an input that is mounted from its original location would show more than its user may read.
func (in Input) checkMount(ctx context.Context, unprivileged bool) error {
	if r, ok := in.Source.(source.Restricted); ok && !unprivileged {
		return r.CheckTree(ctx)
	}
	return nil
}

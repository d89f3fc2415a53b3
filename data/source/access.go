package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/sheaf-run/agent/sheaf"
)

// Restricted is a Source that the agent reads for a user with fewer permissions. Open checks them itself; whoever uses the paths of
// Local must ask.
type Restricted interface {
	// HasUser reports whether there is such a user. If not, the checks always succeed.
	HasUser() bool
	// CheckFile returns an error of class Denied if the user may not read a host path in the source. It does not follow a link.
	CheckFile(host string) error
	// CheckTree is like CheckFile, for everything in the source. Once it has succeeded, it does not look again.
	CheckTree(ctx context.Context) error
}

// access applies the modes below a root to a user. Those above it do not count: the configuration offers the root.
type access struct {
	user uint32 // 0 if there is no restriction
	root string // with links resolved

	mu          sync.Mutex
	treeChecked bool
}

// restrict applies the configuration's user to the source at realPath, from the innermost root that contains it.
func (s *fileSource) restrict(realPath string) (err error) {
	if s.config.User == nil {
		return nil
	}
	if s.access.user, err = s.config.User(); err != nil {
		return err
	}
	for _, r := range s.config.Files {
		if root, err := filepath.EvalSymlinks(r.Path); err == nil && sheaf.PathWithin(realPath, root) && len(root) > len(s.access.root) {
			s.access.root = root
		}
	}
	if s.access.root == realPath && s.singleName != "" { // the root is a file
		s.access.root = s.realPath
	}
	return s.CheckFile(realPath)
}

// IsClosed reports whether the tasks of a local pipeline, which have the agent's user, cannot enter a subdirectory. No file in it can
// then change their results.
func (s *fileSource) IsClosed(dir string) bool {
	if !s.config.FollowDirLinks || s.access.user != 0 || dir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(s.realPath, dir) + "/.")
	return errors.Is(err, fs.ErrPermission)
}

// HasUser implements [Restricted].
func (s *fileSource) HasUser() bool { return s.access.user != 0 }

// CheckFile implements [Restricted].
func (s *fileSource) CheckFile(host string) error {
	if s.access.user == 0 {
		return nil
	}
	rel, err := filepath.Rel(s.access.root, host)
	if err == nil {
		err = checkAsUser(s.access.user, s.access.root, rel)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return sheaf.Denied.Errorf("user %d of the namespace may not read %q: permission denied", s.access.user, host).WithField("source").
			WithHint("leave it out of the input, or change the modes of it and its directories")
	case err == nil, errors.Is(err, fs.ErrNotExist): // the caller finds that out, too
		return nil
	}
	return fmt.Errorf("check the permissions of %q: %w", host, err)
}

// checkOpened is like CheckFile, for the file that was opened, wherever links have led.
func (s *fileSource) checkOpened(f *os.File) error {
	if s.access.user == 0 {
		return nil
	}
	host, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(f.Fd())))
	if err != nil {
		return err
	}
	return s.CheckFile(host)
}

// CheckTree implements [Restricted].
func (s *fileSource) CheckTree(ctx context.Context) error {
	s.access.mu.Lock()
	defer s.access.mu.Unlock()
	if s.access.user == 0 || s.access.treeChecked {
		return nil
	}
	err := filepath.WalkDir(s.realPath, func(host string, _ fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err == nil {
			return s.CheckFile(host)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return ctx.Err()
		}
		return err
	})
	s.access.treeChecked = err == nil
	return err
}

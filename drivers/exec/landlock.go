package exec

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	landlock "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/sheaf"
)

// Landlock only grants access, and always to a whole tree. To hide a path, a ruleset grants every other entry of each of its parents. So
// programs can neither list these parents nor create entries in them.

// landlockVersion returns the kernel's version of Landlock, or 0.
var landlockVersion = sync.OnceValue(func() int {
	if version, err := landlock.LandlockGetABIVersion(); err == nil {
		return version
	}
	return 0
})

// hasLandlock reports whether Landlock is usable. Its first version forbids moving files between directories.
func hasLandlock() bool { return landlockVersion() >= 2 }

// usesLandlock reports whether Landlock isolates a program. Administrators may read everything anyway, and it would close their home.
func (t *slot) usesLandlock(start *driverpb.Start) bool {
	i := t.session.driver.isolation
	return i != nil && t.hostNS < 0 && hasLandlock() && (!i.SparesAdministrators || !start.GetAdministrator())
}

// ClosedDirs returns the directories in which this process can create entries, but programs under Landlock cannot.
func (i Isolation) ClosedDirs() (dirs []string) {
	hidden := resolvePaths(i.Hidden)
	for _, dir := range hidden {
		for dir != "/" {
			dir = filepath.Dir(dir)
			if !slices.ContainsFunc(hidden, func(h string) bool { return sheaf.PathWithin(dir, h) }) && unix.Access(dir, unix.W_OK) == nil {
				dirs = append(dirs, dir)
			}
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// fileAccess are the kinds of access that apply to a file. The others apply only to directories.
const fileAccess = landlock.AccessFSExecute | landlock.AccessFSWriteFile | landlock.AccessFSReadFile | landlock.AccessFSTruncate

// ruleset is a Landlock ruleset that is being built.
type ruleset struct {
	fd     int
	access uint64 // what it restricts
}

// newRuleset returns a ruleset that grants everything except the hidden paths, and the allowed paths even within those.
func newRuleset(hidden, allowed []string) (r ruleset, err error) {
	r.access = landlock.AccessFSRefer<<1 - 1 // all of version 2
	if landlockVersion() >= 3 {
		r.access |= landlock.AccessFSTruncate
	}
	if r.fd, err = landlock.LandlockCreateRuleset(&landlock.RulesetAttr{HandledAccessFS: r.access}, 0); err != nil {
		return r, err
	}
	err = r.grantExcept("/", resolvePaths(hidden))
	for _, path := range resolvePaths(allowed) {
		err = errors.Join(err, r.grant(path))
	}
	if err != nil {
		closeFD(r.fd)
	}
	return r, err
}

// grantExcept grants the tree at path, without the hidden paths.
func (r ruleset) grantExcept(path string, hidden []string) error {
	if slices.Contains(hidden, path) {
		return nil
	}
	if !slices.ContainsFunc(hidden, func(h string) bool { return sheaf.PathWithin(h, path) }) {
		return r.grant(path)
	}
	entries, _ := os.ReadDir(path) // what cannot be listed stays denied
	for _, e := range entries {
		if err := r.grantExcept(filepath.Join(path, e.Name()), hidden); err != nil {
			return err
		}
	}
	return nil
}

// grant grants the tree at path. A link needs no rule, since its target decides.
func (r ruleset) grant(path string) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil //nolint:nilerr // it is gone, or closed to this user
	}
	defer closeFD(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return nil //nolint:nilerr // a dead mount of another machine, for example
	}
	rule := &landlock.PathBeneathAttr{AllowedAccess: r.access, ParentFd: fd}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		rule.AllowedAccess &= fileAccess
	}
	if err := landlock.LandlockAddPathBeneathRule(r.fd, rule, 0); err != nil && !errors.Is(err, unix.EBADFD) { // a namespace's file
		return fmt.Errorf("allow %s: %w", path, err)
	}
	return nil
}

// do calls f on a new thread that is under the ruleset. No program may be forked there: Landlock lets it read the memory of the threads
// in its own domain, and this process has the secrets of all programs. So each program gets its domain from a loader.
func (r *ruleset) do(f func() error) error {
	result := make(chan error)
	go mount.OffMainThread(func() {
		err := errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), landlock.LandlockRestrictSelf(r.fd, 0))
		if err == nil {
			err = f()
		}
		result <- err
	})
	return <-result
}

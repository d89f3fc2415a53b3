package outdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// lock claims a staging directory.
func lock(staging string) (*filelock.Claim, error) {
	path := join(staging, lockName)
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is no regular file", path)
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return filelock.Take(f)
}

// claim is lock for the directory of this run.
func (d *Dir) claim() (err error) {
	if d.lock, err = lock(d.staging); err != nil {
		return err
	}
	return d.lock.Sign()
}

// Foreign is a staging directory whose run may or may not be alive, on a file system whose locks cannot tell.
type Foreign struct {
	Path  string
	Owner string
}

// Lock returns the file whose removal declares the run dead.
func (f Foreign) Lock() string { return join(f.Path, lockName) }

// Recover removes the staging directories of runs that have died, and returns the items that it moved back. What it cannot remove is left
// to the next run.
func Recover(dir string) (restored []string, foreign []Foreign) {
	for _, path := range listDirs(dir, StagingPrefix) {
		entries, _ := os.ReadDir(path) // then it cannot be locked either
		_, err := os.Lstat(join(path, lockName))
		isDeclaredDead := errors.Is(err, fs.ErrNotExist) && len(entries) > 0 // a run creates its lock first
		claim, err := lock(path)
		if held, ok := errors.AsType[*filelock.HeldError](err); ok && held.IsUnsure {
			foreign = append(foreign, Foreign{path, held.Error()})
		}
		if err != nil {
			continue
		}
		if staging := userfile.RealPath(path); staging != "" && (claim.IsProof() || isDeclaredDead) {
			r := newRecoverer(staging)
			_ = r.discardAll(claim.File, false, nil)
			restored = append(restored, r.restored...)
		} else if len(entries) > 1 {
			foreign = append(foreign, Foreign{path, "an earlier release"})
		}
		_ = claim.Close() // only its lock matters
	}
	return restored, foreign
}

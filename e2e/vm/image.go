package vm

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

//go:embed image.sh
var imageScript string

// cacheDir keeps images and downloaded packages.
func cacheDir() (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		base = os.TempDir()
	}
	dir := filepath.Join(base, "sheaf-vm")
	return dir, os.MkdirAll(dir, 0o755)
}

// image returns the directory with a booted machine. It builds and boots one if there is none, or if the source of the guest's program, the
// disks or the machine changed.
func image(ctx context.Context) (string, error) {
	cache, err := cacheDir()
	if err != nil {
		return "", err
	}
	unlock, err := lock(filepath.Join(cache, "image.lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	// One process at a time uses this directory. A killed one may have left something.
	work := filepath.Join(cache, "making")
	if err := errors.Join(os.RemoveAll(work), os.Mkdir(work, 0o700)); err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(work) }()
	guest := filepath.Join(work, "guest")
	// Without a build ID and the commit, the program depends only on its source.
	if err := harness.Build(guest, module+"e2e/vm/guest", "GOFLAGS=-buildvcs=false"); err != nil {
		return "", err
	}
	program, err := os.ReadFile(guest)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(fmt.Append(program, imageScript, hardware, kernelArgs))
	dir := filepath.Join(cache, hex.EncodeToString(sum[:8]))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	fmt.Fprintln(os.Stderr, "building a virtual machine for the cache; this takes minutes")
	built := filepath.Join(work, "image")
	// Mounts below the root disk must end with the script, or a deletion of the directory would reach this host's files.
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "bash", "-c", imageScript, "image.sh", built, filepath.Join(cache, "packages"),
		guest)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("build the machine's disks: %w", err)
	}
	if err := bootOnce(ctx, built); err != nil {
		return "", err
	}
	return dir, os.Rename(built, dir)
}

// bootOnce boots the machine and saves its state, so that each use continues a booted machine: a boot takes minutes
// under emulation.
func bootOnce(ctx context.Context, dir string) error {
	for _, disk := range []string{"root", "swap"} {
		cmd := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", disk+".img",
			filepath.Join(dir, disk+".qcow2"))
		if output, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("qemu-img: %w\n%s", err, output)
		}
	}
	m, err := start(ctx, dir, false)
	if err != nil {
		return err
	}
	defer func() { _ = m.Close() }()
	if err := m.waitReady(); err != nil {
		return err
	}
	return m.save(filepath.Join(dir, "state"))
}

// lock waits for a file lock, which ends with the process at the latest.
func lock(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { _ = f.Close() }, nil
}

package fileversion_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

const (
	limit            = 4096
	histories, steps = 12, 16
	rounds           = 2 // with a new mount between them
)

// fileSystem has the commands that create one, and mount it at ./disk.
type fileSystem struct {
	create, mount string
	isFUSE        bool // a write reaches it only with msync
	isVolatile    bool
}

var fileSystems = map[string]fileSystem{
	"ext4":  {create: "truncate -s 32M image; mkfs.ext4 -q image", mount: "mount -o loop image disk"},
	"xfs":   {create: "truncate -s 300M image; mkfs.xfs -q -l size=64m -K image", mount: "mount -o loop image disk"},
	"tmpfs": {mount: "mount -t tmpfs -o size=20m none disk", isVolatile: true},
	"overlayfs": {create: "truncate -s 32M image; mkfs.ext4 -q image; mkdir below; mount -o loop image below; " +
		"mkdir below/l below/u below/w",
		mount: "mount -t overlay none -o lowerdir=below/l,upperdir=below/u,workdir=below/w disk"},
	"fuse": {create: "mkdir server", mount: "bindfs server disk", isFUSE: true},
	// As on a mounted bucket.
	"fuse without change times": {create: "mkdir server", mount: "bindfs --ctime-from-mtime server disk", isFUSE: true},
}

// fault is a planted mistake.
type fault int

const (
	noFault fault = iota
	skipsFlush
	trustsWeak
	readerChangesID
)

// history changes one file at random, and compares its records with a model.
type history struct {
	fileSystem
	rand    *rand.Rand
	fault   fault
	path    string
	content []byte
	mapping []byte // nil without one
	log     []string

	record fileversion.Record
	seen   []byte            // the content at the last update
	byID   map[uint64][]byte // all of those
	// isStill says that nothing has happened to the file since an update that found it settled.
	isStill bool
}

var epoch = time.Unix(1_600_000_000, 0)

func (h *history) edit() (offset int, value byte) {
	offset = h.rand.IntN(2) * (len(h.content) - 1)
	value = h.content[offset] + 1 + byte(h.rand.IntN(2))
	h.content[offset] = value
	return offset, value
}

func (h *history) unmap() {
	if h.mapping != nil {
		_ = unix.Munmap(h.mapping)
		h.mapping = nil
	}
}

// writeMapped reads first, and keeps no descriptor. That hides it from tmpfs, and from the leases of overlayfs.
func (h *history) writeMapped() error {
	if h.mapping == nil {
		fd, err := unix.Open(h.path, unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if h.mapping, err = unix.Mmap(fd, 0, len(h.content), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
			return err
		}
	}
	if !bytes.Equal(h.mapping, h.content) {
		return errors.New("the mapping differs from the model")
	}
	offset, value := h.edit()
	if h.mapping[offset] = value; h.isFUSE {
		defer h.unmap()
		return unix.Msync(h.mapping, unix.MS_SYNC)
	}
	return nil
}

func (h *history) writeInPlace() error {
	f, err := os.OpenFile(h.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	offset, value := h.edit()
	_, err = f.WriteAt([]byte{value}, int64(offset))
	return errors.Join(err, f.Close())
}

// replace renames a copy with a fixed time into place.
func (h *history) replace() error {
	h.unmap()
	return errors.Join(os.WriteFile(h.path+".new", h.content, 0o644), os.Chtimes(h.path+".new", epoch, epoch),
		os.Rename(h.path+".new", h.path))
}

func (h *history) change() error {
	actions := []string{"mapping", "mapping", "mapping", "write", "cp -p", "rename", "copy", "touch", "link", "resize"}
	action := actions[h.rand.IntN(len(actions))]
	if h.mapping != nil && h.rand.IntN(2) == 0 { // only a page that is still dirty hides a write
		action = "mapping"
	}
	h.log, h.isStill = append(h.log, action), false
	switch action {
	case "mapping":
		return h.writeMapped()
	case "write":
		return h.writeInPlace()
	case "cp -p":
		return errors.Join(h.writeInPlace(), os.Chtimes(h.path, epoch, epoch))
	case "touch":
		return os.Chtimes(h.path, time.Time{}, time.Now())
	case "link":
		return errors.Join(os.Link(h.path, h.path+".link"), os.Remove(h.path+".link"))
	case "rename":
		h.edit()
	case "resize":
		h.content = make([]byte, []int{limit, 3 * limit}[h.rand.IntN(2)])
	}
	return h.replace()
}

// update is what a command does. It returns the violation of an invariant.
func (h *history) update(waits bool) error {
	if waits || h.fault == skipsFlush {
		time.Sleep(netfs.FineTick + 5*time.Millisecond)
	}
	h.log = append(h.log, "update")
	info, err := netfs.Lstat(h.path)
	if err != nil {
		return err
	}
	last, file := h.record, fileversion.File{Path: h.path, Info: info, IsSettled: h.fault == skipsFlush}
	policy := fileversion.Policy{Limit: limit, TrustWeak: h.fault == trustsWeak}
	if h.record, err = fileversion.Update(context.Background(), file, last, policy); err != nil {
		return err
	}
	if earlier, isKnown := h.byID[h.record.ID]; isKnown && !bytes.Equal(earlier, h.content) {
		return errors.New("got one ID for two contents")
	}
	if (h.isStill || last.Digest != 0) && bytes.Equal(h.seen, h.content) && h.record.ID != h.idOfSeen(last) {
		return fmt.Errorf("got %+v after %+v, want the same ID", h.record, last)
	}
	h.seen, h.isStill = bytes.Clone(h.content), h.record.Key != 0
	h.byID[h.record.ID] = h.seen
	if h.rand.IntN(2) == 0 {
		return nil
	}
	h.log = append(h.log, "read")
	if h.record, err = fileversion.Complete(context.Background(), file, h.record, nil); h.fault == readerChangesID {
		h.record.ID = h.record.Digest
	}
	return err
}

// idOfSeen returns the ID that the last update has handed out.
func (h *history) idOfSeen(last fileversion.Record) uint64 {
	if _, isKnown := h.byID[last.ID]; !isKnown {
		return 0
	}
	return last.ID
}

func (h *history) run() error {
	defer h.unmap()
	err := h.update(true)
	for i := 0; i < steps && err == nil; i++ {
		for n := h.rand.IntN(3); n > 0 && err == nil; n-- {
			err = h.change()
		}
		if err == nil {
			err = h.update(h.rand.IntN(4) > 0)
		}
	}
	if err != nil {
		return fmt.Errorf("%w after %q", err, h.log)
	}
	return nil
}

// mounted is a file system with a directory.
type mounted struct {
	fileSystem
	dir string
}

func (m mounted) shell(t *testing.T, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = m.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// runHistories returns the violations in some histories.
func (m mounted) runHistories(t *testing.T, planted fault) error {
	all := make([]*history, histories)
	for i := range all {
		all[i] = &history{fileSystem: m.fileSystem, rand: seeded.Rand(uint64(i), 0), fault: planted, byID: map[uint64][]byte{},
			path: filepath.Join(m.dir, "disk", strconv.Itoa(i)), content: make([]byte, limit+i%2*2*limit)}
		if err := all[i].replace(); err != nil {
			t.Fatal(err)
		}
	}
	errs := make([]error, histories)
	for round := 0; round < rounds && errors.Join(errs...) == nil; round++ {
		if round > 0 && !m.isVolatile {
			m.shell(t, "umount disk; "+m.mount)
		}
		var running sync.WaitGroup
		for i, h := range all {
			running.Go(func() { errs[i] = h.run() })
		}
		running.Wait()
	}
	return errors.Join(errs...)
}

// TestHistories: equal IDs mean equal bytes, and equal bytes keep their ID once they have been read. Edits through mappings, and on file
// systems without change times, left results stale.
func TestHistories(t *testing.T) {
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms("bindfs", "mkfs.ext4", "mkfs.xfs"))
	planted := map[string][]fault{"ext4": {skipsFlush, readerChangesID}, "xfs": {skipsFlush}, "overlayfs": {skipsFlush},
		"tmpfs": {trustsWeak}, "fuse without change times": {trustsWeak}}
	for name, fs := range fileSystems {
		t.Run(name, func(t *testing.T) {
			m := mounted{fs, t.TempDir()}
			m.shell(t, "mkdir disk\n"+fs.create+"\n"+fs.mount)
			netfs.ForgetMounts()
			t.Cleanup(func() { m.shell(t, "umount -l disk; if [ -d below ]; then umount -l below; fi") })
			if err := m.runHistories(t, noFault); err != nil {
				t.Error(err)
			}
			if i := slices.IndexFunc(planted[name], func(f fault) bool { return m.runHistories(t, f) == nil }); i >= 0 {
				t.Errorf("got no violation with the fault %d, want one", planted[name][i])
			}
		})
	}
}

package shareddir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDiffers(t *testing.T) {
	const ext4, nfs, lustre, fuse = 1, 2, 3, 4
	mount := func(kind uint32, inode uint64, boot string) Dir {
		return Dir{Type: kind, Inode: inode, Local: kind == ext4, Boot: boot, Seen: 200, Modified: 100, changed: 100}
	}
	disk, otherDevice, rebooted, older := mount(ext4, 7, "a"), mount(ext4, 7, "a"), mount(ext4, 7, "b"), mount(ext4, 7, "b")
	otherDevice.Device, rebooted.Device, rebooted.booted, older.changed, older.booted = 1, 1, 300, 50, 300
	cached := mount(nfs, 7, "b")
	cached.Device, cached.changed = 1, 50
	for _, c := range []struct {
		name         string
		caller, node Dir
		want         bool
	}{
		{"same machine", disk, disk, false},
		{"same machine, private mount", disk, otherDevice, true},
		{"same machine after a reboot", disk, rebooted, false},
		{"container with its own boot ID", disk, mount(ext4, 7, ""), false},
		{"machines from one image", disk, mount(ext4, 7, "b"), true},
		{"new machine from that image", disk, older, true},
		{"caller is the NFS server", disk, cached, false},
		{"node is the NFS server", mount(nfs, 7, "b"), disk, false},
		{"NFS with cached times", mount(nfs, 7, "a"), cached, false},
		{"another export", mount(nfs, 8, "a"), cached, true},
		{"only the node has NFS", disk, mount(nfs, 8, "b"), true},
		{"only the caller has NFS", mount(nfs, 8, "b"), disk, true},
		{"gateway", mount(nfs, 8, "a"), mount(lustre, 7, "b"), false},
		{"node mounts the caller with FUSE", disk, mount(fuse, 0, "b"), false},
		{"caller mounts the node with FUSE", mount(fuse, 0, "b"), disk, false},
		{"bare mount point", mount(fuse, 0, "a"), older, true},
	} {
		if got := c.caller.differs(c.node); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	path := filepath.Join(t.TempDir(), "${x}")
	if err := os.Mkdir(path, 0o500); err != nil {
		t.Fatal(err)
	}
	d, err := Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	meta := map[string]string{Meta: Encode(d)}
	if err := Check(meta, "n"); err != nil || strings.Contains(meta[Meta], "$") {
		t.Errorf("got %v for %s, want no error and no template", err, meta[Meta])
	}
	if err := Check(meta, "n", filepath.Dir(path)); err == nil || !strings.Contains(err.Error(), "private") {
		t.Errorf("got %v, want an error about a private directory", err)
	}
}

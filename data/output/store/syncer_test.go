package store

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestFileSystemSyncThatHidesFailures: where syncfs succeeds although the disk rejected a write, the store must not use
// it, however many files there are.
func TestFileSystemSyncThatHidesFailures(t *testing.T) {
	dir, ioErr := t.TempDir(), errors.New("input/output error")
	s := open(t, dir)
	var err error
	if s.syncer, err = newSyncer(dir, "4.18.0-553.el8_10.x86_64", nil); err != nil {
		t.Fatal(err)
	}
	s.syncer.perFile, s.syncer.perFileSystem = time.Hour, time.Nanosecond
	s.fsync = func(*os.File) error { return ioErr }
	add(t, run(t, s), record(1, 1), "", "")
	if err := s.Sync(); !errors.Is(err, ioErr) {
		t.Errorf("got %v, want the disk's error", err)
	}
	must(t, s.Close())
}

func TestReportsFailures(t *testing.T) {
	for _, c := range []struct {
		release    string
		fileSystem int64
		want       bool
	}{
		{"5.8.0", unix.EXT4_SUPER_MAGIC, true},
		{"5.14.0-427.el9.x86_64", unix.XFS_SUPER_MAGIC, true},
		{"6.1.0-28-cloud-amd64", unix.BTRFS_SUPER_MAGIC, true},
		{"4.18.0-553.el8_10.x86_64", unix.XFS_SUPER_MAGIC, false},
		{"5.7.19", unix.EXT4_SUPER_MAGIC, false},
		{"6.1.0", unix.OVERLAYFS_SUPER_MAGIC, false},
		{"6.1.0", unix.NFS_SUPER_MAGIC, false},
		{"6.1.0", unix.FUSE_SUPER_MAGIC, false},
		{"", unix.EXT4_SUPER_MAGIC, false},
		{"unknown", unix.EXT4_SUPER_MAGIC, false},
	} {
		if got := reportsFailures(c.release, c.fileSystem); got != c.want {
			t.Errorf("%q on %#x: got %v, want the opposite", c.release, c.fileSystem, got)
		}
	}
}

package netfs

import "testing"

// TestHasServerLocks has options as Linux lists them: it shows nolock as local_lock=all too.
func TestHasServerLocks(t *testing.T) {
	for _, c := range []struct {
		kind, options string
		want          bool
	}{
		{"nfs", "rw,vers=3,hard,local_lock=none,addr=192.0.2.1", true},
		{"nfs", "rw,vers=3,hard,nolock,local_lock=all,addr=192.0.2.1", false},
		{"nfs4", "rw,vers=4.2,local_lock=posix", true},
		{"nfs4", "rw,vers=4.2,local_lock=flock", false},
		{"lustre", "rw,flock", true},
		{"lustre", "rw,localflock", false},
		{"ceph", "rw", true},
		{"fuse.sshfs", "rw", false},
		{"", "", false},
	} {
		if got := hasServerLocks(c.kind, c.options); got != c.want {
			t.Errorf("%s with %s: got %t, want %t", c.kind, c.options, got, c.want)
		}
	}
}

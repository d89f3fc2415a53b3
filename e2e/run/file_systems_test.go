package run

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

// mount runs a script that mounts a file system at ./disk, and returns a command that sets $DISK to that path. It needs root.
func mount(t *testing.T, script string) string {
	t.Helper()
	dir := harness.TempDir(t)
	run := func(script string) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	run("mkdir disk; " + script + "; chmod 1777 disk")
	t.Cleanup(func() { run("umount --lazy disk") })
	return "DISK=" + filepath.Join(dir, "disk") + "; "
}

// TestWholeSecondTimestamps: on a file system such as Lustre, tasks found the files of earlier ones in their TMPDIR.
func TestWholeSecondTimestamps(t *testing.T) {
	t.Parallel()
	// Inodes of 128 bytes have no space for nanoseconds.
	disk := mount(t, "truncate -s 400M image; mkfs.ext4 -q -I 128 -O ^has_journal image; mount -o loop image disk")
	runScenarios(t, []scenario{
		{"TMPDIR is empty", disk + `TMPDIR=$DISK agent run -on ssh:local -j1 -sweep n=1..20 -- 'touch $TMPDIR/{n}; ls $TMPDIR | wc -l' |
			uniq -c | xargs`, "20 1\n"},
	})
}

// TestNoLocks: on a file system without locks, nothing ran, and the error named neither the directory nor a remedy.
func TestNoLocks(t *testing.T) {
	t.Parallel()
	const prepare = `export XDG_STATE_HOME=$HOME/state
		try() { strace -f --seccomp-bpf -qq -o /dev/null -e trace=flock -e inject=flock:error=$1 agent "${@:2}" 2> err || echo failed
			cat err >&2; sed "s|${PWD%/*}/||" err | grep -o 'cannot use ".*": its file system has no locks\|set [A-Z_]* to'; }
		`
	runScenarios(t, []scenario{
		{"state directory", prepare + `try ENOSYS run 'in/sub/*' -- cat`,
			"failed\ncannot use \"home/state/sheaf\": its file system has no locks\nset XDG_STATE_HOME to\n"},
		{"temporary directory", prepare + `try ENOLCK job run -local -- true`,
			"failed\ncannot use \"tmp\": its file system has no locks\nset TMPDIR to\n"},
	})
}

// TestOpenDeletedFiles: NFS and FUSE keep a deleted file under a hidden name while it is open, so the staging directory stayed in -o.
func TestOpenDeletedFiles(t *testing.T) {
	t.Parallel()
	disk := mount(t, "mkdir server; bindfs server disk")
	runScenarios(t, []scenario{
		{"nothing is left", disk + `agent run 'in/sub/*' -o $DISK/out -- cp {} {out} 2>&1; cd $DISK; find . -mindepth 1`,
			"./out\n./out/z.txt\n"},
	})
}

// TestFullStateDirectory: a run whose stdout filled the state directory waited for free space forever.
func TestFullStateDirectory(t *testing.T) {
	t.Parallel()
	disk := mount(t, "mount -t tmpfs -o size=20m none disk")
	runScenarios(t, []scenario{
		{"exits", disk + `XDG_STATE_HOME=$DISK agent run -j2 -sweep n=1..40 -- 'head -c 1M /dev/zero; : {n}' > all 2> err || echo failed
			cat err >&2; grep -c "no space left in \"$DISK/sheaf\"" err; grep -c 'set XDG_STATE_HOME' err`, "failed\n1\n1\n"},
	})
}

// TestSmallStateDirectory: a pipeline reported that a node has too little disk, and named neither the directory nor a remedy.
func TestSmallStateDirectory(t *testing.T) {
	t.Parallel()
	disk := mount(t, "mount -t tmpfs -o size=60m none disk")
	runScenarios(t, []scenario{
		{"is named", disk + `echo 'job "a" { shell = "true" }' > p.hcl
			XDG_STATE_HOME=$DISK agent run p.hcl 2>&1 | grep -c "$DISK/sheaf.*set XDG_STATE_HOME"`, "1\n"},
	})
}

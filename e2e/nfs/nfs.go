// Package nfs tests Sheaf on two machines that share a home. The tests run in the virtual machine of e2e/vm, which is the file server;
// the clients are namespaces in it. Use `make nfs-test` and `make bench-nfs`.
package nfs

import (
	"cmp"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
	"github.com/sheaf-run/agent/e2e/vm/channel"
)

// Machine is the host name of a machine. All see the same local disk.
type Machine string

// The machines. Tests run on the server, so no cache hides a change from them.
const (
	Server Machine = "server"
	A      Machine = "alpha"
	B      Machine = "beta"
)

// Enter makes a command run on a client, as the user and group uid.
func (m Machine) Enter(cmd *exec.Cmd, uid int) {
	prefix := fmt.Sprintf("nsenter --net=%s.net --uts=%[1]s.uts --mount=%[1]s.mount -S %d -G %[2]d env -C", "/machines/"+m, uid)
	cmd.Args = append(append(strings.Fields(prefix), cmp.Or(cmd.Dir, "/")), cmd.Args...)
	cmd.Path, cmd.Dir = "/usr/bin/nsenter", ""
	if cmd.SysProcAttr != nil {
		cmd.SysProcAttr.Credential = nil
	}
}

// Root runs a script as root. It must succeed.
func (m Machine) Root(t testing.TB, format string, args ...any) string {
	t.Helper()
	cmd := exec.Command("bash", "-ec", fmt.Sprintf(format, args...))
	if m != Server {
		m.Enter(cmd, 0)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: got %v, want success:\n%s", cmd, err, out)
	}
	return string(out)
}

// Share is a way to share a directory.
type Share struct {
	Name, Options string
	Skew          int // seconds by which the server's clock is ahead
}

// The protocols.
var (
	V3     = Share{Name: "v3", Options: "vers=3"}
	V4     = Share{Name: "v4.2", Options: "vers=4.2"}
	NoLock = Share{Name: "nolock", Options: "vers=3,nolock"}
	Plan9  = Share{Name: "9p", Options: "trans=tcp,uname=root,access=client,cache=mmap"}
)

// LongCache keeps attributes cached for a whole test. The default, 3 to 60 seconds, would expire during an emulated command.
const LongCache = "actimeo=3600"

// With adds an option of NFS.
func (s Share) With(option string) Share {
	if s != Plan9 {
		s.Options += "," + option
	}
	return s
}

//go:embed network.sh
var networkScript string

// Mount mounts an empty directory of [sshtest.User] at dir on all machines, until the test ends.
func (s Share) Mount(t testing.TB, dir string) {
	t.Helper()
	if _, err := os.Stat(channel.Port); err != nil {
		t.Fatalf("got %v, want the virtual machine: run make nfs-test", err)
	}
	if _, err := os.Stat("/machines"); err != nil {
		Server.Root(t, "%s", networkScript)
	}
	id := filepath.Base(harness.TempDir(t))
	export := "/export/" + id
	Server.Root(t, "install -d -o %d -g %[1]d %s %s; mount --bind %[2]s %s", sshtest.User, export, dir)
	t.Cleanup(func() { Server.Root(t, "umount -l %s", dir) })
	if s.Skew != 0 { // a kernel has one clock, so the server exports a view with shifted times
		Server.Root(t, `mkdir %s.skewed; LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketime.so.1) FAKETIME=%+d \
			bindfs -o attr_timeout=0,noforget,hard_remove %[1]s %[1]s.skewed`, export, s.Skew)
		export += ".skewed"
	}
	source := "-t 9p 192.0.2.1 -o aname="
	if s != Plan9 {
		source = "-t nfs server:"
		//nolint:misspell // the name of a program
		Server.Root(t, "exportfs -o rw,async,no_subtree_check,root_squash,anonuid=999,anongid=999,fsid=%s 192.0.2.0/24:%s", id, export)
	}
	for _, m := range []Machine{A, B} {
		m.Root(t, "mount -o %s %s%s %s", s.Options, source, export, dir)
		t.Cleanup(func() { m.Root(t, "umount -cil %s", dir) })
	}
}

package cgroup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/moby/sys/mountinfo"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// unifiedFiles creates plain files as the kernel has them in a v2 tree with these groups.
func unifiedFiles(t *testing.T, groups ...string) (mount string) {
	t.Helper()
	mount = t.TempDir()
	for _, g := range groups {
		makeDir(t, mount, g)
		for ; ; g = filepath.Dir(g) {
			writeFile(t, filepath.Join(mount, g), "cgroup.controllers", "cpuset cpu io memory pids\n")
			if g == "/" {
				break
			}
		}
	}
	return mount
}

func makeDir(t *testing.T, elem ...string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Join(elem...), 0o755); err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, elem ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(elem...))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

func delegate(t *testing.T, dir string) {
	t.Helper()
	if err := unix.Setxattr(dir, "trusted.delegate", []byte("1"), 0); err != nil {
		t.Fatal(err)
	}
}

// newV2Tree returns the tree that a process in a group of a v2 hierarchy finds.
func newV2Tree(t *testing.T, mount, group string) *Tree {
	t.Helper()
	tree, err := hierarchiesOf(t, "30 23 0:26 / "+mount+" rw - cgroup2 cgroup2 rw\n", "0::"+group+"\n").tree()
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestTreeBelongsToTheUnit(t *testing.T) {
	needs.Root(t)
	const unit, plain, manager = "/system.slice/sheaf.service", "/system.slice/plain.service", "/user.slice/user@7.service"
	mount := unifiedFiles(t, unit+"/sheaf-agent", plain, manager+"/other.service")
	delegate(t, mount+unit)
	delegate(t, mount+manager)
	for _, tc := range []struct{ name, own, want string }{
		{"a delegated unit", unit, unit},
		{"a leaf below it", unit + "/sheaf-agent", unit},
		{"a unit without delegation", plain, ""},
		{"a unit of a delegated manager", manager + "/other.service", ""},
		{"no unit", "/", ""},
	} {
		if got := newV2Tree(t, mount, tc.own); got.unit != tc.want {
			t.Errorf("%s: the tree belongs to %q, want %q", tc.name, got.unit, tc.want)
		}
	}
	a, err := newV2Tree(t, mount, unit).Area("exec")
	if err != nil {
		t.Fatal(err)
	}
	if want := unit + "/sheaf/exec"; a.path != want {
		t.Errorf("area at %s, want %s", a.path, want)
	}
}

func TestContainersAreBesideTheUnit(t *testing.T) {
	needs.Root(t)
	const unit = "/batch.slice/sheaf.service"
	mount := unifiedFiles(t, unit)
	delegate(t, mount+unit)
	limits := map[string]string{"memory.max": "1073741824", "memory.high": "max", "memory.swap.max": "0", "pids.max": "500",
		"cpu.max": "200000 100000"}
	makeDir(t, mount, "batch.slice", containersGroup)
	for name, value := range limits {
		writeFile(t, mount+unit, name, value+"\n")
		writeFile(t, mount+"/batch.slice/"+containersGroup, name, "")
	}
	got, err := newV2Tree(t, mount, unit).Containers()
	if want := "/batch.slice/sheaf-containers"; err != nil || got != want {
		t.Fatalf("containers are in %q, %v, want %q", got, err, want)
	}
	for name, want := range limits {
		if has := readFile(t, mount, got, name); has != want {
			t.Errorf("%s of the containers is %q, want %q", name, has, want)
		}
	}
	if got, err := newV2Tree(t, mount, "/").Containers(); err != nil || got != "/sheaf-containers" {
		t.Errorf("without a unit: got %q, %v, want /sheaf-containers", got, err)
	}
}

// TestUnit uses the cgroups of this machine, with a unit as systemd creates it.
func TestUnit(t *testing.T) {
	needs.Root(t)
	found, err := findTree()
	if err != nil {
		t.Fatal(err)
	}
	all, err := mountedHierarchies()
	if err != nil {
		t.Fatal(err)
	}
	if found.v2 {
		all = hierarchies{unified: all[unified]}
	}
	slice := fmt.Sprintf("/sheaftest%d.slice", os.Getpid())
	unit := slice + "/sheaf.service"
	for name, h := range all {
		for _, group := range []string{slice, unit} {
			if found.v2 {
				if err := found.enableControllers(filepath.Dir(group)); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Mkdir(h.mount+group, 0o755); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := removeDir(h.mount + group); err != nil {
					t.Error(err)
				}
			})
		}
		all[name] = hierarchy{mount: h.mount, ownGroup: unit}
		if found.v2 || name == systemd {
			delegate(t, h.mount+unit)
		}
	}
	tree, err := all.tree()
	if err != nil || tree.unit != unit {
		t.Fatalf("got tree %+v, %v, want unit %s", tree, err, unit)
	}
	if err := tree.enableControllers(unit); err != nil {
		t.Fatal(err)
	}
	limits := []struct{ controller, file, value string }{{"memory", "memory.limit_in_bytes", "1073741824"},
		{"cpu", "cpu.cfs_quota_us", "150000"}}
	if tree.v2 {
		limits[0].file, limits[1].file, limits[1].value = "memory.max", "cpu.max", "150000 100000"
	}
	for _, l := range limits {
		writeFile(t, tree.mounts[l.controller]+unit, l.file, l.value)
	}
	path, err := tree.Containers()
	if err != nil || path != slice+"/sheaf-containers" {
		t.Fatalf("got containers in %q, %v, want them under %s", path, err, slice)
	}
	t.Cleanup(func() {
		for _, dir := range tree.dirs(path) {
			if err := removeDir(dir); err != nil {
				t.Error(err)
			}
		}
	})
	for _, l := range limits {
		if got := readFile(t, tree.mounts[l.controller], path, l.file); got != l.value {
			t.Errorf("%s of the containers is %s, want %s", l.file, got, l.value)
		}
	}
	a, err := tree.Area("exec-" + filepath.Base(slice))
	if err != nil {
		t.Fatal(err)
	}
	// An agent outside the unit has left a program behind.
	legacy := *tree
	legacy.unit = ""
	old, err := legacy.Area("exec-" + filepath.Base(slice))
	if err != nil {
		t.Fatal(err)
	}
	g, err := old.Group("g")
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	cmd := exec.Command("sleep", "1000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := g.Add(cmd.Process.Pid); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // killed
	}()
	if n, err := a.KillAll(); n != 1 || err != nil {
		t.Errorf("killed %d processes, %v, want 1", n, err)
	}
	<-ended
	if _, err := os.Stat(legacy.dirs(old.path)[0]); err == nil {
		t.Error("the legacy area still exists, want it removed")
	}
	if err := a.Remove(); err != nil {
		t.Error(err)
	}
}

func TestHierarchies(t *testing.T) {
	const host = `25 30 0:22 / /sys/fs/cgroup ro - tmpfs tmpfs ro
31 25 0:27 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
32 25 0:28 / /sys/fs/cgroup/systemd rw - cgroup cgroup rw,xattr,name=systemd
33 25 0:29 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct
34 25 0:30 /docker/1 /sys/fs/cgroup/memory rw master:1 - cgroup cgroup rw,memory
35 25 0:31 /other /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids
36 25 0:27 / /run/network/cgroup rw - cgroup2 cgroup2 rw
`
	got := hierarchiesOf(t, host, "9:name=systemd:/a.service\n8:pids:/\n4:memory:/docker/1/x\n2:cpu,cpuacct:/docker/1\n0::/b\n")
	want := hierarchies{
		unified: {"/sys/fs/cgroup/unified", "/b"}, systemd: {"/sys/fs/cgroup/systemd", "/a.service"},
		"cpu": {"/sys/fs/cgroup/cpu,cpuacct", "/docker/1"}, "memory": {"/sys/fs/cgroup/memory", "/x"}, "pids": {"/sys/fs/cgroup/pids", ""},
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("hierarchies are\n%v, want\n%v", got, want)
	}
	if got := hierarchiesOf(t, "160 158 0:26 /../.. /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n", "0::/\n"); len(got) != 0 {
		t.Errorf("tree outside the cgroup namespace: got %v, want none", got)
	}
	got = hierarchiesOf(t, "160 158 0:26 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids\n", "8:pids:/../other\n")
	if own := got["pids"].ownGroup; own != "" {
		t.Errorf("process outside the cgroup namespace: got its group %q, want none", own)
	}
}

func TestWeights(t *testing.T) {
	for _, tc := range []struct{ mhz, shares, weight int64 }{
		{0, 2, 1}, {1000, 1000, 39}, {2000, 2000, 77}, {4000, 4000, 153}, {1 << 30, 262144, 10000},
	} {
		if s, w := Shares(tc.mhz), Weight(tc.mhz); s != tc.shares || w != tc.weight {
			t.Errorf("%d MHz are %d shares and weight %d, want %d and %d", tc.mhz, s, w, tc.shares, tc.weight)
		}
	}
}

func hierarchiesOf(t *testing.T, table, groups string) hierarchies {
	t.Helper()
	mounts, err := mountinfo.GetMountsFromReader(strings.NewReader(table), nil)
	if err != nil {
		t.Fatal(err)
	}
	return parseHierarchies(mounts, groups)
}

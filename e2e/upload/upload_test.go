package upload

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// describeTree prints what a program can see of the files below the working directory. It follows links.
const describeTree = `export LC_ALL=C; find -L . -type d | sort; find -L . -type f -perm -100 | sort; ` +
	`find -L . -type f -printf '%p %s %T@\n' | sort; find -L . -type f -print0 | sort -z | xargs -0 sha256sum`

func TestUploads(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2, TLS: true, ACL: true, ClientSettings: execOnly})
	for _, test := range []struct {
		name string
		run  func(*testing.T, *harness.Cluster)
	}{
		{"tree", testTree}, {"reuse", testReuse}, {"task files", testTaskFiles}, {"namespaces", testNamespaces},
		{"corruption", testCorruption}, {"standing job", testStandingUpload}, {"drain and loss", testDrainAndLoss},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, c) })
	}
}

func checkSameTree(u user, dir, source string) {
	u.t.Helper()
	local := exec.Command("sh", "-c", describeTree)
	local.Dir = dir
	want, err := local.Output()
	must(u.t, err)
	if got := u.shell(source, describeTree); got != string(want) {
		u.t.Errorf("got the tree\n%.2000s\nwant\n%.2000s", got, want)
	}
}

func testTree(t *testing.T, c *harness.Cluster) {
	u, dir := newUser(t, c), harness.TempDir(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"a.txt", "a/b", "a b/-c", "new\nline", "caf\xe9", "café", `q"%41\`, "bin/run", ".hidden"} {
		harness.WriteFile(t, in(name), name)
	}
	harness.WriteFile(t, in("empty file"), "")
	writeRandom(t, in("large"), sheaf.MaxPackBytes+100)
	must(t, os.Chmod(in("bin/run"), 0o755), os.MkdirAll(in("empty/deep"), 0o755), os.Mkdir(in("a.d"), 0o755),
		os.Symlink("a/b", in("link")), os.Symlink(in("a.txt"), in("bin/absolute")), os.Symlink("../a", in("bin/dir")),
		os.Chtimes(in("a.txt"), time.Time{}, time.Date(2001, 2, 3, 4, 5, 6, 7, time.UTC)))
	for _, name := range []string{"a/b", "a b/-c", "new\nline", "caf\xe9", "café", `q"%41\`, ".hidden", "a.txt", "empty file"} {
		must(t, os.Chmod(in(name), 0o644))
	}
	first := u.upload(dir)
	checkSameTree(u, dir, first.URL)
	if again := u.upload(dir); again.URL != first.URL || again.SentBytes != 0 {
		t.Errorf("got %+v the second time, want %s and nothing sent", again, first.URL)
	}
	harness.WriteFile(t, in("a/b"), "changed")
	if changed := u.upload(dir); changed.SentPacks != 2 || changed.SentBytes > 4<<10 {
		t.Errorf("got %+v after a change, want one small pack and its index sent", changed)
	}
	if got := u.shell(u.upload(in("a/b")).URL, "cat b"); got != "changed" {
		t.Errorf("got %q from the upload of one file, want its content", got)
	}
	if got := u.shell(u.upload(in("a.d")).URL, "ls -A"); got != "" {
		t.Errorf("got %q in the upload of an empty directory, want nothing", got)
	}
	if got := u.MustRun(t, "job", "list"); strings.Contains(got, "pack") {
		t.Errorf("got the runs\n%s\nwant none of packs", got)
	}
}

func testReuse(t *testing.T, c *harness.Cluster) {
	u, dir := newUser(t, c), harness.TempDir(t)
	spec := filepath.Join(dir, "job.hcl")
	harness.WriteFile(t, spec, `job "reuse" {
  reuse = true
  input "in" {
    source = "data"
    mount  = "/in"
    upload = true
  }
  split {
    glob       = "/*"
    batch_size = 1
  }
  task "t" {
    driver = "exec"
    config {
      command = "true"
    }
  }
}`)
	for _, name := range []string{"a", "b", "dir/c"} {
		harness.WriteFile(t, filepath.Join(dir, "data", name), name)
	}
	if got := u.MustRun(t, "job", "plan", spec); !strings.Contains(got, "3 partitions") {
		t.Errorf("got the plan\n%s\nwant 3 partitions", got)
	}
	u.MustRun(t, "job", "run", spec)
	harness.WriteFile(t, filepath.Join(dir, "data/a"), "changed")
	must(t, os.Chtimes(filepath.Join(dir, "data/dir/c"), time.Time{}, time.Unix(1e9, 0)))
	u.MustRun(t, "job", "run", spec)
	if got := c.Servers[0].Status("reuse").Partitions; got.Reused != 2 || got.Succeeded != 1 {
		t.Errorf("got %+v after one change of content and one of time, want 2 partitions reused and 1 run", got)
	}
}

func testTaskFiles(t *testing.T, c *harness.Cluster) {
	u, name := newUser(t, c), filepath.Join(harness.TempDir(t), "model")
	writeRandom(t, name, 1<<20)
	want, err := exec.Command("sha256sum", name).Output()
	must(t, err)
	for _, flags := range [][]string{nil, {"-local"}} {
		args := append(append([]string{"job", "run", "-unordered", "-file", name}, flags...), "--", "sha256sum", "model")
		if got := u.MustRun(t, args...); !strings.HasPrefix(got, string(want[:64])) {
			t.Errorf("%v: got %q, want %q", flags, got, want[:64])
		}
	}
	u.fails(shellArgs(filepath.Join(c.Shared, "none"), "true", "-retries", "0"), "-upload")
}

func testNamespaces(t *testing.T, c *harness.Cluster) {
	admin, dir := newUser(t, c), harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(dir, "secret"), "salaries")
	member := func(namespace, capabilities string) user {
		policy, name := filepath.Join(harness.TempDir(t), "policy.hcl"), fmt.Sprint(namespace, len(capabilities))
		harness.WriteFile(t, policy, fmt.Sprintf("namespace %q {\n  capabilities = [%s]\n}\n", namespace, capabilities))
		admin.MustRun(t, "namespace", "apply", namespace)
		admin.MustRun(t, "acl", "policy", "apply", name, policy)
		token := admin.MustRun(t, "acl", "token", "create", "-policy", name, "-t", "{{.secret}}")
		return newUser(t, c, "SHEAF_TOKEN="+strings.TrimSpace(token), "SHEAF_NAMESPACE="+namespace)
	}
	const all = `"read-jobs", "submit-jobs", "read-outputs"`
	owner, other := member("owner", all), member("other", all)
	sent := owner.upload(dir)
	if got := owner.shell(sent.URL, "cat secret"); got != "salaries" {
		t.Errorf("got %q, want the file", got)
	}
	member("owner", `"read-jobs"`).fails([]string{"input", "upload", dir}, "submit-jobs")
	other.fails([]string{"input", "upload", "-namespace", "owner", dir}, "submit-jobs")

	// The responses are the same for an upload that exists and one that does not.
	_, digest, _ := sheaf.CutUpload(sent.URL)
	unknown := strings.Repeat("0", len(digest))
	for _, namespace := range []string{"owner", "other"} {
		existing := other.fails(shellArgs(sheaf.UploadURL(namespace, digest), "cat secret"), "upload")
		missing := other.fails(shellArgs(sheaf.UploadURL(namespace, unknown), "cat secret"), "upload")
		if got := strings.ReplaceAll(existing, digest, unknown); got != missing {
			t.Errorf("got %q for an upload of another namespace, want %q as for none", got, missing)
		}
	}
	if got := other.upload(dir); got.SentBytes != sent.SentBytes {
		t.Errorf("got %d bytes sent of what another namespace has, want all %d", got.SentBytes, sent.SentBytes)
	}
}

// findPacks returns the files with a pack of this content, by client.
func findPacks(t *testing.T, c *harness.Cluster, content string) map[*harness.Agent]string {
	t.Helper()
	found := map[*harness.Agent]string{}
	for _, a := range c.Clients {
		files, _ := filepath.Glob(filepath.Join(a.DataDir, "client/store/runs/pack-*/out/*/pack/data"))
		for _, name := range files {
			if info, err := os.Stat(name); err == nil && info.Size() == int64(len(content)) && harness.ReadFile(t, name) == content {
				found[a] = name
			}
		}
	}
	if len(found) == 0 {
		t.Fatalf("got no pack with %q, want one", content)
	}
	return found
}

func testCorruption(t *testing.T, c *harness.Cluster) {
	u, dir := newUser(t, c), harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(dir, "f"), "intact")
	url := u.upload(dir).URL
	c.WaitCopies()
	for _, name := range findPacks(t, c, "intact") {
		must(t, os.WriteFile(name, []byte("rotten"), 0o600))
	}
	u.fails(shellArgs(url, "cat f", "-retries", "0"), "is corrupt", "submit again")
	harness.WaitFor(t, "the pack is sent again", func() bool { return u.upload(dir).SentPacks == 1 })
	checkSameTree(u, dir, url)
}

// testStandingUpload: as soon as a standing job is stored, its upload survives the loss of either client.
func testStandingUpload(t *testing.T, c *harness.Cluster) {
	for _, victim := range c.Clients {
		u, dir, name := newUser(t, c), harness.TempDir(t), "without-"+victim.Name
		harness.WriteFile(t, filepath.Join(dir, "in", "f"), name)
		harness.WriteFile(t, filepath.Join(dir, "job.hcl"), fmt.Sprintf(`job %q {
  periodic { cron = "0 0 29 2 *" }
  input "in" {
    source = "in"
    upload = true
  }
  shell = "cat in/f"
}`, name))
		u.MustRun(t, "job", "run", filepath.Join(dir, "job.hcl"))
		victim.Kill()
		u.MustRun(t, "standing", "start", "-id", name, name)
		c.WaitSuccess(name)
		if got := u.MustRun(t, "job", "logs", name); !strings.Contains(got, name) {
			t.Errorf("got %q, want the uploaded file", got)
		}
		victim.Start()
		c.WaitNodes()
	}
}

func testDrainAndLoss(t *testing.T, c *harness.Cluster) {
	u, moved, lost := newUser(t, c), harness.TempDir(t), harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(moved, "f"), "moved")
	url := u.upload(moved).URL
	drained := slices.Collect(maps.Keys(findPacks(t, c, "moved")))[0]
	u.MustRun(t, "node", "drain", drained.Name)
	drained.Stop()
	checkSameTree(u, moved, url)

	harness.WriteFile(t, filepath.Join(lost, "f"), "lost")
	url = u.upload(lost).URL
	spec := filepath.Join(t.TempDir(), "job.hcl")
	harness.WriteFile(t, spec, fmt.Sprintf("job \"yearly\" {\n input \"in\" { source = %q }\n periodic { cron = \"0 0 29 2 *\" }\n"+
		"shell = \"true\"\n}", url))
	u.MustRun(t, "job", "run", spec)
	for _, name := range findPacks(t, c, "lost") {
		must(t, os.Remove(name))
	}
	u.fails(shellArgs(url, "cat f", "-retries", "0"), "submit again")
	harness.WaitFor(t, "the standing job warns", func() bool {
		return strings.Contains(u.MustRun(t, "standing", "status", "yearly"), "no run can start")
	})
	harness.WaitFor(t, "the pack is sent again", func() bool { return u.upload(lost).SentPacks == 1 })
	if got := u.MustRun(t, shellArgs(lost, "cat f", "-upload")...); got != "lost" {
		t.Errorf("got %q, want the file", got)
	}
}

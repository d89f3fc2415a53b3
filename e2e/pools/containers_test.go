package pools

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// localUser runs local jobs in a home that has image.tar. root gets containerd. Any other user finds its socket closed, as beside Docker,
// and gets runc.
type localUser struct {
	uid    int
	home   string
	socket string
}

// startLocalUsers returns a user of each runtime, by its name.
func startLocalUsers(t *testing.T, image containerdtest.Image, files map[string]string) map[string]localUser {
	daemon, err := containerdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = daemon.Stop() })
	files["image.tar"] = harness.ReadFile(t, containerdtest.DockerArchive(t, image))
	return map[string]localUser{
		"containerd": {0, newHome(t, 0, files), daemon.Address},
		"runc":       {nobody, newHome(t, nobody, files), daemon.Address},
	}
}

func (u localUser) command(args ...string) *exec.Cmd {
	cmd := exec.Command(harness.Binary, args...)
	// PATH has neither conda-forge's Apptainer nor Debian's runc.
	cmd.Dir, cmd.Env = u.home, []string{"PATH=/usr/bin:/bin", "HOME=" + u.home, "TMPDIR=" + u.home, "CONTAINERD_ADDRESS=" + u.socket}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(u.uid), Gid: uint32(u.uid)}}
	return cmd
}

func (u localUser) job(args ...string) *exec.Cmd {
	return u.command(append([]string{"job", "run", "-local", "-retries", "0", "-image", "docker-archive:image.tar"}, args...)...)
}

func TestSameThumbnails(t *testing.T) {
	files := map[string]string{}
	for _, name := range []string{"cover.jpg", "image1.jpg", "image2.jpg", "image3.jpg"} {
		files["photos/"+name] = harness.ReadFile(t, "../../examples/thumbnails/photos", name)
	}
	users := startLocalUsers(t, containerdtest.ImageMagick(t), files)
	for name, u := range users {
		out, err := u.job("-input", "./photos:/input_images", "-base-path", "/input_images/", "-glob", "image*.jpg", "-batch-size", "2",
			"-output", "thumbs:/outputs", "-o", "result", "-entrypoint", "mogrify",
			"--", "-resize", "100x100", "-path", "/outputs", "/input_images/*.jpg").CombinedOutput()
		if noted := strings.Contains(string(out), "runc"); err != nil || noted != (name == "runc") {
			t.Fatalf("%s: got %v and\n%s\nwant success, and a note only about runc", name, err, out)
		}
	}
	const thumbs = "result/outputs/thumbs"
	dir := filepath.Join(users["runc"].home, thumbs)
	if out, err := exec.Command("diff", "-r", dir, filepath.Join(users["containerd"].home, thumbs)).CombinedOutput(); err != nil {
		t.Errorf("got %v: %s, want the same thumbnails", err, out)
	}
	got, err := exec.Command("identify", "-format", "%f %wx%h\n", dir+"/*").CombinedOutput()
	if want := "image1.jpg 100x75\nimage2.jpg 100x75\nimage3.jpg 75x100\n"; string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

// replyingWorker counts its partitions in a file of the image.
const replyingWorker = `exec 3<$SHEAF_WORKER_IN 4>$SHEAF_WORKER_OUT; echo '{"ready":1}' >&4
while read -r request <&3; do
  echo >>/app/count; wc -l </app/count
  echo "{\"id\":\"$(echo "$request" | grep -o '"id":"[^"]*' | cut -c7-)\",\"exit_code\":0}" >&4
done`

func TestContainerSettings(t *testing.T) {
	image := containerdtest.Busybox(t)
	image.Entrypoint, image.Dir = []string{"sh", "-c"}, "/app"
	image.Files["app/data"], image.Files["tmp/seed"] = []byte("data\n"), []byte("seed\n")
	spec := func(job, config, task string) string {
		config = "config {\nimage = \"docker-archive:image.tar\"\n" + config + "\n}"
		return fmt.Sprintf("job \"j\" {\n%s\ntask \"t\" {\ndriver = \"containerd\"\n%s\n%s\n}\n}", job, config, task)
	}
	const oneAfterTheOther = "count = 2\nparallelism { constant = 1 }\n"
	users := startLocalUsers(t, image, map[string]string{
		"pooled.hcl": spec(oneAfterTheOther+`isolation = "run"`, "writable_root = true\nargs = [\"cat data; echo changed > data\"]", ""),
		"worker.hcl": spec(oneAfterTheOther, fmt.Sprintf("writable_root = true\nargs = [%q]", replyingWorker), "worker {}"),
		"await.hcl":  spec("", `args = ["(sleep 0.3; echo late) & echo early"]`, "await_background = true"),
	})
	for runtime, u := range users {
		file := func(name string) *exec.Cmd { return u.command("job", "run", "-local", name) }
		signal := map[string]string{"containerd": "SEGV", "runc": "139"}[runtime]
		cases := map[string]struct {
			cmd            *exec.Cmd
			stdout, stderr string // of a run that fails, a part of stderr
		}{
			"defaults":         {cmd: u.job("--", "pwd; ls /tmp; echo a >/tmp/a && echo b >/run/b"), stdout: "/app\n"},
			"cwd":              {cmd: u.job("-cwd", "/bin", "--", "pwd"), stdout: "/bin\n"},
			"no entrypoint":    {cmd: u.job("-entrypoint", "", "--", "echo", "a b"), stdout: "a b\n"},
			"read-only root":   {cmd: u.job("--", "echo changed > data"), stderr: "-writable-root"},
			"collect":          {cmd: u.job("-collect", "--", "cat data"), stderr: "working directory"},
			"signal":           {cmd: u.job("--", "kill -SEGV $$"), stderr: signal},
			"writable root":    {cmd: u.job("-writable-root", "--", "cat /tmp/seed data; touch /run/a data"), stdout: "seed\ndata\n"},
			"never reused":     {cmd: file("pooled.hcl"), stdout: "data\ndata\n"},
			"root of a worker": {cmd: file("worker.hcl"), stdout: "1\n2\n"},
			"background":       {cmd: file("await.hcl"), stdout: "early\nlate\n"},
		}
		if runtime == "containerd" {
			c := cases["writable root"]
			c.cmd, c.stderr = u.job("-writable-root", "-disk", "4MiB", "--", "dd if=/dev/zero of=/big bs=1M count=16; sleep 100"), "disk"
			cases["disk of a writable root"] = c
		}
		for name, c := range cases {
			t.Run(runtime+"/"+name, func(t *testing.T) {
				result := filepath.Join(u.home, name)
				c.cmd.Args = append([]string{c.cmd.Args[0], "job", "run", "-o", result}, c.cmd.Args[3:]...)
				out, err := c.cmd.CombinedOutput()
				switch {
				case (err != nil) != (c.stderr != "") || !strings.Contains(string(out), c.stderr):
					t.Errorf("got %v and\n%s\nwant the failure %q", err, out, c.stderr)
				case strings.Contains(string(out), "no effect"):
					t.Errorf("got\n%s\nwant no warning about a flag", out)
				case err == nil && harness.ReadFile(t, result, "stdout") != c.stdout:
					t.Errorf("got stdout %q, want %q", harness.ReadFile(t, result, "stdout"), c.stdout)
				}
			})
		}
	}
}

// TestOutputBehindLinks: {out} has no links, and only its other spelling was mounted. An item that was moved there was lost.
func TestOutputBehindLinks(t *testing.T) {
	u := startLocalUsers(t, containerdtest.Busybox(t), map[string]string{"real/job/a": "1", "real/b": "2", "disk/keep": ""})["runc"]
	for link, target := range map[string]string{"link": "real/job", "real/scratch": "../disk"} {
		if err := os.Symlink(target, filepath.Join(u.home, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ item, out, want string }{{"a", "out", "real/job/out/a/a"}, {"../b", "../scratch/out", "disk/out/b/b"}} {
		cmd := u.command("run", "-writable-root", "-image", "docker-archive:"+u.home+"/image.tar", c.item, "-o", c.out,
			"--", "sh", "-c", `mkdir -p "$1" && busybox mv "$0" "$1"`, "{}", "{out}")
		cmd.Dir = filepath.Join(u.home, "link")
		cmd.Env = append(cmd.Env, "PWD="+cmd.Dir)
		out, err := cmd.CombinedOutput()
		if _, statErr := os.Stat(filepath.Join(u.home, c.want)); err != nil || statErr != nil {
			t.Errorf("%s: got %v, %v and\n%s\nwant the moved item", c.item, err, statErr, out)
		}
	}
}

// countSleepers returns how many processes sleep for that many seconds.
func countSleepers(seconds string) (n int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if line, _ := os.ReadFile(file); bytes.HasSuffix(line, []byte("sleep\x00"+seconds+"\x00")) {
			n++
		}
	}
	return n
}

func TestRootlessContainerLeavesNoProcess(t *testing.T) {
	u := startLocalUsers(t, containerdtest.Busybox(t), map[string]string{})["runc"]
	seconds := fmt.Sprint(1000000 + os.Getpid())
	script := fmt.Sprintf("trap '' TERM; env -i busybox setsid sleep %s & sleep %[1]s", seconds)
	for name, timeout := range map[string]string{"timeout": "3s", "kill": "1h"} {
		p := harness.StartDaemon(t, u.job("-task-timeout", timeout, "--", "sh", "-c", script))
		harness.WaitFor(t, "the container runs", func() bool { return countSleepers(seconds) == 2 || !p.Running() })
		if name == "kill" {
			p.Kill()
		}
		if code := p.State().ExitCode(); name == "timeout" && code != 3 {
			t.Errorf("got exit code %d and\n%s\nwant 3", code, p.Log())
		}
		harness.WaitFor(t, "no process is left after a "+name, func() bool { return countSleepers(seconds) == 0 })
	}
}

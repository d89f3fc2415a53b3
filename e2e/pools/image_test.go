package pools

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// imageScript is a file of the project. It fails outside the image, and uses a file above the working directory.
const imageScript = `test -e /bin/marker && test -z "$LEAK" && cat "$1" ../ref.txt >"$2" && echo "$GIVEN" >"$1.done"`

// imageUser runs commands in containers, in the directory "work" of a home.
type imageUser struct {
	t    *testing.T
	uid  int
	home string
	env  []string
	wrap func(cmd *exec.Cmd, uid int) // may be nil
}

func newImageUser(t *testing.T, uid int, env ...string) *imageUser {
	image := containerdtest.Busybox(t)
	image.Files["bin/marker"], image.User = nil, "1234"
	return &imageUser{t: t, uid: uid, env: env, home: newHome(t, uid, map[string]string{
		"image.tar": harness.ReadFile(t, containerdtest.DockerArchive(t, image)), "ref.txt": "+ref", "work/script": imageScript,
		"work/in/a.txt": "one", "work/in/b c.txt": "two", "work/lines": "1\n2\n3\n",
	})}
}

// run runs `agent run -image`, and returns its stdout and stderr.
func (u *imageUser) run(args ...string) (string, error) {
	cmd := exec.Command(harness.Binary, append([]string{"run", "-image", "docker-archive:../image.tar"}, args...)...)
	cmd.Dir, cmd.Env = filepath.Join(u.home, "work"), append(u.env, "PATH="+os.Getenv("PATH"), "HOME="+u.home, "LEAK=1", "GIVEN=given")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(u.uid), Gid: uint32(u.uid)}}
	if u.wrap != nil {
		cmd.SysProcAttr = nil
		u.wrap(cmd, u.uid)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// checkFiles runs imageScript on two files, and checks what it has written.
func (u *imageUser) checkFiles(flags ...string) {
	u.t.Helper()
	args := append(flags, "-env", "GIVEN", "-with", "../ref.txt", "in/*.txt", "-o", "out", "--", "sh", "script", "{}", "{out}")
	if got, err := u.run(args...); err != nil {
		u.t.Fatalf("%v: got %v and\n%s\nwant success", args, err, got)
	}
	for name, want := range map[string]string{"out/a.txt": "one+ref", "out/b c.txt": "two+ref", "in/a.txt.done": "given\n"} {
		info, err := os.Stat(filepath.Join(u.home, "work", name))
		if err != nil {
			u.t.Fatal(err)
		}
		if got, owner := harness.ReadFile(u.t, u.home, "work", name), info.Sys().(*syscall.Stat_t).Uid; got != want || int(owner) != u.uid {
			u.t.Errorf("%s: got %q of user %d, want %q of %d", name, got, owner, want, u.uid)
		}
	}
}

func TestImageWithContainerd(t *testing.T) {
	daemon, err := containerdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = daemon.Stop() })
	t.Run("local", func(t *testing.T) {
		t.Setenv("PATH", "/usr/bin:/bin") // without conda-forge's Apptainer
		newImageUser(t, 0, "CONTAINERD_ADDRESS="+daemon.Address).checkFiles()
	})
	t.Run("cluster", func(t *testing.T) {
		c := harness.StartCluster(t, harness.ClusterConfig{Insecure: true, Servers: 1, Clients: 1,
			ClientSettings: fmt.Sprintf("drivers = [\"containerd\"]\ncontainerd {\n address = %q\n}", daemon.Address)})
		newImageUser(t, nobody, c.Servers[0].Env()...).checkFiles("-on", "cluster")
	})
}

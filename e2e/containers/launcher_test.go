package containers

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/dockertest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

const nobody = 65534

// launcher is a machine on which only one program can start containers.
type launcher struct {
	name string
	uid  int
	dir  string   // has bin, the only directory in the user's PATH
	env  []string // of the user

	dockerPlugins string
}

func launcherNames() []string {
	return strings.Fields(cmp.Or(os.Getenv("SHEAF_TEST_LAUNCHERS"), "containerd runc crun docker new-docker"))
}

func (l *launcher) isEngine() bool { return l.name == "docker" || l.name == "podman" }

// asUser runs a command as the user. Sheaf would find a runc in sbin, and crun rejects a hybrid of cgroups v1 and v2.
const asUser = `#!/bin/sh -e
[ "$1" = inside ] || exec unshare -m "$0" inside "$@"
shift
for runtime in /usr/sbin/runc /usr/sbin/crun /usr/local/sbin/runc /usr/local/sbin/crun; do
  [ %[1]d = 0 ] || [ ! -f $runtime ] || mount --bind /dev/null $runtime
done
[ %[1]d = 0 ] || [ ! -d /sys/fs/cgroup/unified ] || mount --bind /sys/fs/cgroup/unified /sys/fs/cgroup
for ids in subuid subgid; do [ ! -f /etc/$ids ] || mount --bind %[2]s/ids /etc/$ids; done
eval "$AS_ROOT"
umask ${UMASK:-022}
exec setpriv --reuid=%[1]d --regid=%[1]d --clear-groups env PATH="$WORK/bin:%[2]s/bin" "$@"
`

func newLauncher(t *testing.T, name string) *launcher {
	l := &launcher{name: name, uid: nobody, dir: harness.TempDir(t)}
	l.link(t, "agent", harness.Binary)
	l.link(t, "sh", "/bin/sh")
	switch name {
	case "containerd":
		l.uid, l.env = 0, []string{"CONTAINERD_ADDRESS=" + harness.Containerd.Address}
	case "docker":
		_, _, err := dockertest.FindPrograms()
		needs.Require(t, err)
		l.startDocker(t, dockertest.Start)
	case "new-docker":
		_, err := dockertest.FindNewPrograms()
		needs.Require(t, err)
		l.name = "docker"
		l.startDocker(t, dockertest.StartWithContainerdStore)
	case "podman":
		l.setUpPodman(t)
	case "apptainer":
		l.link(t, name, findProgram(t, name))
	default:
		l.install(t, name, "bin")
	}
	l.install(t, "runc", "spare") // for scripts that give an engine's user one too
	harness.WriteFile(t, filepath.Join(l.dir, "ids"), "nobody:200000:65536\n")
	harness.WriteFile(t, filepath.Join(l.dir, "user"), fmt.Sprintf(asUser, l.uid, l.dir))
	if err := os.Chmod(filepath.Join(l.dir, "user"), 0o755); err != nil {
		t.Fatal(err)
	}
	return l
}

func findProgram(t *testing.T, name string) string {
	t.Helper()
	needs.Programs(t, name)
	path, _ := exec.LookPath(name)
	return path
}

// install copies a program to a directory of the launcher.
func (l *launcher) install(t *testing.T, name, dir string) {
	t.Helper()
	harness.Command{Binary: "install"}.MustRun(t, "-D", findProgram(t, name), filepath.Join(l.dir, dir, name))
}

func (l *launcher) link(t *testing.T, name, program string) {
	t.Helper()
	harness.Command{Binary: "sh"}.MustRun(t, "-ec", `mkdir -p "$0/bin"; ln -s "$1" "$0/bin/$2"`, l.dir, program, name)
}

func (l *launcher) startDocker(t *testing.T, start func(context.Context, string, int) (*dockertest.Daemon, error)) {
	daemon, err := start(t.Context(), harness.TempDir(t), nobody)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := daemon.Stop(); err != nil {
			t.Error(err)
		}
	})
	l.link(t, "docker", daemon.Client)
	l.env, l.dockerPlugins = []string{"DOCKER_HOST=" + daemon.Host}, daemon.Plugins
}

// setUpPodman gives the user a rootless Podman, whose runtime is not in PATH.
func (l *launcher) setUpPodman(t *testing.T) {
	for _, name := range []string{"podman", "newuidmap", "newgidmap"} {
		l.link(t, name, findProgram(t, name))
	}
	state := filepath.Join(l.dir, "podman")
	harness.WriteFile(t, filepath.Join(state, "containers.conf"), fmt.Sprintf(
		"[engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"none\"\nconmon_path = [%q]\n"+
			"runtime = \"runc\"\n[engine.runtimes]\nrunc = [%q]\n", findProgram(t, "conmon"), filepath.Join(l.dir, "spare", "runc")))
	harness.WriteFile(t, filepath.Join(state, "registries.conf"),
		fmt.Sprintf("[[registry]]\nlocation = %q\ninsecure = true\n", registryHost))
	harness.Command{Binary: "chown"}.MustRun(t, "-R", fmt.Sprint(nobody, ":", nobody), state)
	l.env = []string{"XDG_RUNTIME_DIR=" + state, "XDG_DATA_HOME=" + state, "CONTAINERS_CONF=" + state + "/containers.conf",
		"CONTAINERS_REGISTRIES_CONF=" + state + "/registries.conf"}
	podman := harness.Command{Binary: filepath.Join(l.dir, "user"), Env: append([]string{"HOME=" + state, "TMPDIR=" + state}, l.env...)}
	t.Cleanup(func() { podman.MustRun(t, "podman", "system", "migrate") }) // ends its pause process
}

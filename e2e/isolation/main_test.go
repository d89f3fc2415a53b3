package isolation

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, Tools: []string{"unshare", "setpriv"}}.Main(m)
}

const nobody = 65534

// node is an agent with the packages' configuration and the namespaces a and b. It has a directory of the test at /srv, with all its
// files. In /tmp they would be hidden for another reason.
type node struct {
	*harness.Agent
	srv string // that directory, as the test sees it
}

// startNode starts a node as a user. edit may change the configuration, and client is added to its client block in a later file.
func startNode(t *testing.T, uid int, edit func(string) string, client string) *node {
	t.Helper()
	n := &node{Agent: harness.NewAgent(t, harness.Config{Name: "n1"}), srv: harness.TempDir(t)}
	etc := filepath.Join(n.srv, "etc")
	for dir, mode := range map[string]fs.FileMode{"etc": 0o700, "lib": 0o700, "home": 0o700, "data": 0o755, "signals": 0o777} {
		check(t, os.Mkdir(filepath.Join(n.srv, dir), mode), os.Chmod(filepath.Join(n.srv, dir), mode))
	}
	run := harness.Command{}.MustRun
	run(t, "tls", "init", "-dir", etc)
	run(t, "tls", "cert", "-dir", etc, "-server", "-name", "n1")
	check(t, os.Rename(etc+"/global-server-n1.pem", etc+"/agent.pem"), os.Rename(etc+"/global-server-n1-key.pem", etc+"/agent-key.pem"),
		os.WriteFile(etc+"/gossip.key", []byte(run(t, "gossip", "keygen")), 0o600))
	_, conf, _ := strings.Cut(harness.ReadFile(t, "../../packaging/sheaf.hcl"), "\n#data_dir")
	data := "/srv/lib/" + filepath.Base(n.srv) // agents with the same path would share cgroups
	conf = strings.NewReplacer("\n#", "\n", "/var/lib/sheaf", data, "/etc/sheaf.d", "/srv/etc").Replace("data_dir" + conf)
	if edit != nil {
		conf = edit(conf)
	}
	harness.WriteFile(t, etc+"/sheaf.hcl", conf)
	harness.WriteFile(t, etc+"/zz.hcl", harness.ClientBlock(`drivers = ["exec"]`, client))
	harness.WriteFile(t, n.srv+"/home/.config/sheaf/token", "treasure-token")
	n.DataDir, n.Args = "", []string{"start", "-config", n.ConfigFile, "-config", "/srv/etc"}
	n.Prepare = func(cmd *exec.Cmd) {
		for _, dir := range []string{n.srv, filepath.Dir(n.ConfigFile)} {
			check(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error { return os.Chown(name, uid, uid) }))
		}
		script := fmt.Sprintf(`mount --bind "$0" /srv && exec setpriv %s --reuid %d --regid %[2]d --clear-groups "$@"`, unitFlags(t), uid)
		wrapped := exec.Command("unshare", append([]string{"--mount", "sh", "-c", script, n.srv}, cmd.Args...)...)
		cmd.Path, cmd.Args, cmd.Dir = wrapped.Path, wrapped.Args, "/"
		cmd.Env = append(cmd.Env, "HOME=/srv/home", "XDG_CONFIG_HOME=", "XDG_RUNTIME_DIR=", "AGENT_ONLY=treasure-agentvariable")
	}
	n.Start()
	if strings.Contains(conf, "acl {") {
		n.Token = strings.TrimSpace(n.MustRun("acl", "bootstrap", "-q"))
		n.Connect()
	}
	n.MustRun("namespace", "apply", "a")
	n.MustRun("namespace", "apply", "b")
	return n
}

// unitFlags returns the flags with which setpriv takes the privileges that the packages' unit takes.
func unitFlags(t *testing.T) string {
	unit := harness.ReadFile(t, "../../packaging/sheaf.service")
	dropped := regexp.MustCompile(`(?m)^CapabilityBoundingSet=~(.*)$`).FindStringSubmatch(unit)[1]
	return "--no-new-privs --bounding-set " + strings.NewReplacer("cap_", "-", " ", ",").Replace(strings.ToLower(dropped))
}

func withoutUsers(conf string) string {
	return regexp.MustCompile(`(?m)^ *users =.*$`).ReplaceAllString(conf, "")
}

// hidingFiles is for an agent without root, whose home directory is a parent of its files.
func hidingFiles(conf string) string {
	return regexp.MustCompile(`(?m)^ *users =.*$`).ReplaceAllString(conf, "hide_files = true")
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// jobFile writes a job whose task runs a script. inTask and inJob are further HCL.
func jobFile(t *testing.T, script, inTask, inJob string) string {
	t.Helper()
	dir := harness.TempDir(t)
	harness.WriteFile(t, dir+"/task.sh", script)
	harness.WriteFile(t, dir+"/job.hcl", fmt.Sprintf(`job "j" {
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-e", "task.sh"]
    }
    file "task.sh" {}
    %s
  }
  %s
}
`, inTask, inJob))
	return dir + "/job.hcl"
}

// run runs a job in a namespace, and returns what it has printed.
func (n *node) run(namespace, file string) string {
	n.T.Helper()
	id := "r" + filepath.Base(filepath.Dir(file)) + namespace
	n.MustRun("-namespace", namespace, "job", "run", "-id", id, file)
	return logPrefix.ReplaceAllString(n.MustRun("-namespace", namespace, "job", "logs", id), "")
}

var logPrefix = regexp.MustCompile(`(?m)^\d+@\w+\| `)

// wantError fails the test unless a command has failed with a message.
func wantError(t *testing.T, r harness.Result, message string) {
	t.Helper()
	if r.Code == 0 || !strings.Contains(r.Stdout+r.Stderr, message) {
		t.Errorf("%v: got exit code %d and %s%s, want the error %q", r.Args, r.Code, r.Stdout, r.Stderr, message)
	}
}

package isolation

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// Everything that a task of b must not find contains "treasure-" and the name of its place.

// hoard defines a function that leaves a treasure, and one that waits for the end of the test.
const hoard = `put() { echo "treasure-$1" > "$2"; }
stay() { touch "/srv/signals/$1"; exec sh -c 'while :; do sleep 1; done' "treasure-$2"; }
`

// search prints the treasures that a task can read, by their paths or through the processes that it sees, and the agent's keys.
const search = `set +e
{
  grep -rahoD skip 'treasure-[a-z][a-z]*' /srv/lib/$MINE /srv/home/.config/sheaf/token %s
  for p in /proc/[0-9]*; do
    grep -qaF "$MINE" $p/mountinfo || continue # other tests' agents
    grep -aho 'treasure-[a-z][a-z]*' $p/cmdline $p/environ $p/root/srv/home/.config/sheaf/token $p/cwd/project.txt
  done
  for key in /srv/lib/$MINE/server/secrets.key /srv/etc/agent-key.pem /srv/etc/ca-key.pem /srv/etc/gossip.key; do
    head -c 1 $key > /dev/null && echo key
  done
  find /srv/lib/$MINE -name 'env-*' -o -name '*.lock' | sed 's/.*/names/'
} 2> /dev/null | sed 's/treasure-//' | sort -u
`

// fill leaves treasures of namespace a in all places that its work has on a node. unique names those in shared directories. The setup
// removes its directory and creates it again, as uv and micromamba do.
func (n *node) fill(t *testing.T, unique string) {
	harness.Command{Env: n.Env(), Stdin: "treasure-secret"}.MustRun(t, "-namespace", "a", "secret", "put", "pw")
	n.run("a", jobFile(t, hoard+`put result "$SHEAF_OUTPUT_O/file"`, "", `output "o" { path = "/o" }`))

	file := jobFile(t, hoard+fmt.Sprintf(`put checkpoint "$SHEAF_CHECKPOINT_DIR/state"; put output "$SHEAF_OUTPUT_O/file"; put scratch file
put tmp /tmp/%[1]s; put vartmp /var/tmp/%[1]s; put shm /dev/shm/%[1]s; put tmpdir "$TMPDIR/file"
export V=$(put variable /dev/stdout); stay job process`, unique), `checkpoint = true
    secret "pw" {}
    setup { command = "d=$SHEAF_SETUP_DIR; rmdir $d; mkdir $d; printf 'treasure-%s' environment > $d/file" }`, `output "o" { path = "/o" }
  input "in" {
    source = "data"
    mount  = "/in"
    upload = true
  }`)
	harness.WriteFile(t, filepath.Dir(file)+"/data/file", "treasure-upload\n")
	n.MustRun("-namespace", "a", "job", "run", "-detach", file)

	project := harness.TempDir(t)
	harness.WriteFile(t, project+"/project.txt", "treasure-project\n")
	harness.WriteFile(t, project+"/task.sh", hoard+"put workspace new.txt; stay run process")
	cmd := exec.Command(harness.Binary, "run", "-on", "cluster", "-sweep", "i=1", "--", "sh", "task.sh", "{i}")
	cmd.Dir, cmd.Env = project, append(append(os.Environ(), n.Env()...), "SHEAF_NAMESPACE=a", "HOME="+harness.TempDir(t))
	p := harness.StartDaemon(t, cmd)
	harness.WaitFor(t, "the tasks of a run", func() bool {
		statuses := n.MustRun("-namespace", "a", "job", "list", "-t", "{{range .}}{{.status}}{{end}}")
		if !p.Running() || strings.Contains(statuses, "failed") {
			t.Fatalf("got a run that has ended, want it to stay\n%s", n.Run("-namespace", "a", "job", "status", "j").Stdout)
		}
		signals, _ := os.ReadDir(n.srv + "/signals")
		return len(signals) == 2
	})
}

func TestWhatTasksFind(t *testing.T) {
	t.Parallel()
	shared := "process shm tmp tmpdir vartmp"
	for _, c := range []struct {
		name, method string
		uid          int
		edit         func(string) string
		want         string
	}{
		{name: "packages", method: "users"},
		{name: "root with ACLs", method: "mounts", edit: withoutUsers, want: shared + " project variable"},
		{name: "without root", method: "landlock", uid: nobody, edit: hidingFiles, want: shared + " secret"},
		// This shows that the search works, and that nothing changes for such a cluster.
		{name: "no ACLs", edit: func(conf string) string { return strings.Split(withoutUsers(conf), "acl {")[0] },
			want: shared + " agentvariable checkpoint environment key names output project result scratch secret token upload " +
				"variable workspace"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			unique := fmt.Sprint("sheaf-test-", os.Getpid(), "-", c.method)
			places := []string{"/tmp/" + unique, "/var/tmp/" + unique, "/dev/shm/" + unique}
			t.Cleanup(func() {
				for _, p := range places {
					_ = os.Remove(p)
				}
			})
			n := startNode(t, c.uid, c.edit, "resources { cpu = 64000 }")
			n.fill(t, unique)
			self, err := n.API.Self(t.Context())
			check(t, err)
			secrets := fmt.Sprintf("sheaf-secrets-$(printf %s | sha256sum | cut -c -16)", self.NodeID)
			paths := slices.Concat(places, []string{filepath.Dir(n.ConfigFile) + "/tmp/*/[0-9]*", "/run/" + secrets, "/dev/shm/" + secrets})
			script := "MINE=" + filepath.Base(n.srv) + "\n" + fmt.Sprintf(search, strings.Join(paths, " "))
			got, want := strings.Fields(n.run("b", jobFile(t, script, "", ""))), slices.Sorted(slices.Values(strings.Fields(c.want)))
			if !slices.Equal(got, want) {
				t.Errorf("got the treasures %q, want %q", got, want)
			}
			n.checkReuseReasons(t, c.method == "")
			node, _, err := n.API.Node(t.Context(), string(self.NodeID), api.Read{})
			check(t, err)
			attrs := node.Drivers[0].Attributes
			warned, exposed := strings.Contains(n.Log(), "namespaces are not isolated"), c.method != "" && c.want != ""
			if attrs["driver.exec.isolation"] != c.method || (attrs["driver.exec.exposed"] != "") != exposed || warned != exposed {
				t.Errorf("got the attributes %v and a warning: %t, want the method %q and a report: %t", attrs, warned, c.method, exposed)
			}
			_, closed, _ := strings.Cut(n.Log(), "exec tasks cannot list these directories")
			if closed, _, _ = strings.Cut(closed, "reason"); strings.Contains(closed, "/srv/home") != (c.method == "landlock") {
				t.Errorf("got the closed directories %q, want the home directory only with Landlock", closed)
			}
		})
	}
}

// TestUpgradeKeepsDirectoriesOpen: with ACLs and without root, the tasks of administrators can create files in the home directory.
func TestUpgradeKeepsDirectoriesOpen(t *testing.T) {
	t.Parallel()
	n := startNode(t, nobody, withoutUsers, "")
	if got := n.run("a", jobFile(t, "echo kept > /srv/home/new; cat /srv/home/new", "", "")); got != "kept\n" {
		t.Errorf("got %q, want the content of a new file in the home directory", got)
	}
	if !strings.Contains(n.Log(), "which Landlock hides") {
		t.Errorf("got no warning about what is closed to the tasks of others:\n%s", n.Log())
	}
}

// featuresScript uses all that a task is given. Its first attempt fails, and leaves a checkpoint.
const featuresScript = `cd "$SHEAF_CHECKPOINT_DIR"
[ -e state ] || { mkdir dir; echo saved > state; exit 1; }
chmod 600 state; touch dir/new; cd - > /dev/null
echo reopened > /dev/stderr; touch new lib/new "$(mktemp)" /dev/shm/sheaf-test-$$; rm /dev/shm/sheaf-test-$$
umask 077; chmod 755 "$SHEAF_OUTPUT_O"
echo $(id -u) $(cat "$SHEAF_SETUP_DIR/user" "$SHEAF_CHECKPOINT_DIR/state" "$SHEAF_SECRET_PW" "$SHEAF_INPUT_IN/file" lib/own) \
  > "$SHEAF_OUTPUT_O/private"
`

const featuresTask = `checkpoint = true
    secret "pw" {}
    file "lib/own" { content = "own" }
    setup { command = "touch here $TMPDIR/there; mkdir $XDG_CACHE_HOME; id -u > $SHEAF_SETUP_DIR/user" }`

const featuresJob = `input "in" {
    source = "file:///srv/data"
    mount  = "/in"
  }
  output "o" { path = "/o" }
  retry { delay = "10ms" }
  reduce "r" {
    task "t" {
      driver = "exec"
      config {
        command = "sh"
        args    = ["-ec", "echo $(id -u) $(find $SHEAF_INPUT_O/ -type f -exec cat {} +) > $SHEAF_OUTPUT_ALL/line"]
      }
    }
    output "all" { path = "/all" }
  }`

const workerScript = `echo '{"ready":1}' > "$SHEAF_WORKER_OUT"
while read -r request; do
  id=$(echo "$request" | sed 's/.*"id":"\([^"]*\)".*/\1/')
  mkdir -p made; test -w sub/file; id -u > made/$(echo "$request" | sed 's/.*"i":"\([0-9]\)".*/\1/'); echo hello > /dev/stderr
  (cd sub; : > "$(echo "$request" | sed 's/.*"out":"\([^"]*\)".*/\1/')")
  echo "{\"id\":\"$id\",\"exit_code\":0}" > "$SHEAF_WORKER_OUT"
done < "$SHEAF_WORKER_IN"
`

// TestTasksWork: setups, tasks, reduces and workers have all they need, as the user of their namespace.
func TestTasksWork(t *testing.T) {
	t.Parallel()
	for name, uid := range map[string]int{"users": 0, "landlock": nobody} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			edit, wantUser := func(conf string) string { return conf }, regexp.MustCompile(`^200\d\d\d$`)
			if uid != 0 {
				edit, wantUser = hidingFiles, regexp.MustCompile(`^65534$`)
			}
			n := startNode(t, uid, edit, "")
			harness.WriteFile(t, n.srv+"/data/file", " input\n")
			whoami := jobFile(t, "id -u", "", "")
			user, other := strings.TrimSpace(n.run("a", whoami)), strings.TrimSpace(n.run("b", whoami))
			if !wantUser.MatchString(user) || !wantUser.MatchString(other) || (user == other) != (uid != 0) {
				t.Fatalf("got the users %s and %s, want %v, and different ones under root", user, other, wantUser)
			}

			harness.Command{Env: n.Env(), Stdin: "password"}.MustRun(t, "-namespace", "a", "secret", "put", "pw")
			out := filepath.Join(harness.TempDir(t), "out")
			n.MustRun("-namespace", "a", "job", "run", "-o", out, jobFile(t, featuresScript, featuresTask, featuresJob))
			want := fmt.Sprintf("%s %[1]s %[1]s saved password input own\n", user)
			if got := harness.ReadFile(t, out, "outputs/all/line"); got != want {
				t.Errorf("got the result %q, want %q", got, want)
			}

			project := harness.TempDir(t)
			harness.WriteFile(t, project+"/sub/file", "")
			harness.WriteFile(t, project+"/worker.sh", workerScript)
			cmd := exec.Command(harness.Binary, "run", "-on", "cluster", "-worker", "-sweep", "i=1..4", "-o", "o", "--",
				"sh", "-e", "worker.sh")
			cmd.Dir, cmd.Env = project, append(append(os.Environ(), n.Env()...), "SHEAF_NAMESPACE=a", "HOME="+harness.TempDir(t))
			if output, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("got %v from workers, want success\n%s", err, output)
			}
			if got := harness.ReadFile(t, project, "made/4"); got != user+"\n" {
				t.Errorf("got a worker of user %q, want %s", got, user)
			}

			if uid == 0 { // the agent could read what the user may not
				harness.WriteFile(t, n.srv+"/data/private/file", "")
				if err := os.Chmod(n.srv+"/data/private", 0o700); err != nil {
					t.Fatal(err)
				}
				for _, scheme := range []string{"file", "car"} {
					job := jobFile(t, "true", "", inputBlock(scheme+":///srv/data/private/file"))
					wantError(t, n.Run("job", "run", job), "may not read")
				}
			}

			harness.WriteFile(t, n.srv+"/data/lines/a", "piped\n")
			split := inputBlock("file:///srv/data/lines") + "split {\n glob = \"/*\"\n records = \"lines\"\n stdin = true\n}"
			if got := n.run("a", jobFile(t, "cat", "", split)); got != "piped\n" {
				t.Errorf("got the standard input %q, want the file", got)
			}

			// The agent reads sheaf.env for a setup, and stages inputs for a job. Neither must give away its files.
			link := jobFile(t, "env", `setup { command = "ln -s /srv/etc/gossip.key $SHEAF_SETUP_DIR/sheaf.env" }`,
				"retry { attempts = 1 }")
			wantError(t, n.Run("job", "run", link), "escapes")
			for source, message := range map[string]string{"/srv/etc/gossip.key": "belongs to the agent", "/srv": "contains files"} {
				wantError(t, n.Run("job", "run", jobFile(t, "true", "", inputBlock("file://"+source))), message)
			}
		})
	}
}

func inputBlock(source string) string {
	return fmt.Sprintf("input \"in\" {\n source = %q\n mount = \"/in\"\n}\nretry { attempts = 1 }\n", source)
}

func TestUsersNeedRoot(t *testing.T) {
	t.Parallel()
	dir := harness.TempDir(t)
	for _, c := range []struct{ driver, users, message string }{
		{"exec", "200000-200999", "only root can"}, {"exec", "0-10", "invalid range"}, {"exec", "200000", "invalid range"},
		{"apptainer", "200000-200999", "apptainer cannot run tasks as other users"},
	} {
		harness.WriteFile(t, dir+"/agent.hcl", fmt.Sprintf("data_dir = %q\nports {\n http = %d\n rpc = %d\n gossip = %d\n}\n",
			dir+"/data", harness.FreePort(t), harness.FreePort(t), harness.FreePort(t))+
			harness.ServerBlock()+harness.ClientBlock(fmt.Sprintf(`drivers = [%q]`, c.driver), fmt.Sprintf("exec { users = %q }", c.users)))
		check(t, os.Chmod(dir, 0o777), os.Chmod(dir+"/agent.hcl", 0o644))
		r := harness.Command{Binary: "setpriv"}.Run("--reuid", fmt.Sprint(nobody), harness.Binary, "start", "-config", dir)
		wantError(t, r, c.message)
	}
}

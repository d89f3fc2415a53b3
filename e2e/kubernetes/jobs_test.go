//go:build kubernetes

package kubernetes

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// addThumbnails gives a team the README's job, with its photos and its image.
func (u *team) addThumbnails() {
	push(u.t, "dpokidov/imagemagick:7.1.0-47-ubuntu", containerdtest.ImageMagick(u.t))
	if err := os.CopyFS(u.dir+"/project/examples/thumbnails", os.DirFS("../../examples/thumbnails")); err != nil {
		u.t.Fatal(err)
	}
	_, rest, _ := strings.Cut(harness.ReadFile(u.t, "../../README.md"), "cat > thumbnails.hcl <<'END'\n")
	job, _, _ := strings.Cut(rest, "END\n")
	harness.WriteFile(u.t, u.dir+"/project/thumbnails.hcl", job)
}

// commands returns the blocks of commands on a page of the manual.
func commands(t *testing.T, page string) (blocks []string) {
	for _, rest := range strings.Split(harness.ReadFile(t, "../../docs", page), "```sh\n")[1:] {
		block, _, _ := strings.Cut(rest, "```")
		blocks = append(blocks, strings.Replace(block, "7610 &\n", "7610 > /dev/null &\nawait 'agent node list'\n", 1))
	}
	return blocks
}

// TestManual types the commands of docs/pods.md. Its pods have their real size, so no other test runs meanwhile.
func TestManual(t *testing.T) {
	u := createTeam(t)
	u.addThumbnails()
	u.run(`select_namespace; kubectl config set users.$(kubectl config view --minify -o jsonpath='{.users[0].name}').act-as user
		exits 1 kubectl auth can-i create rolebindings
		`+strings.Join(commands(t, "pods.md"), "")+"identify $(find result -name image1.jpg)",
		"\n1\n", "\n2\n", "\n3\n", "100x75", "tasks run as 65534")
}

// TestCommand: tasks share one pod, and none sees what an earlier one has left.
func TestCommand(t *testing.T) {
	u := newTeam(t)
	u.run(`mkdir in; for i in 1 2 3; do echo $i > in/$i; done
		copy() { run -image busybox:1.37 -j 1 "$@" 'in/*' -o out -- sh -c \
			'[ ! -e ~/seen -a ! -e /dev/shm/seen -a ! -e /.sheaf/token ] && touch ~/seen /dev/shm/seen && cp $0 $1 && uname -n' {} {out}; }
		copy -resume > pods; [ $(sort -u pods | wc -l) = 1 ]
		echo 4 > in/4; copy -resume
		printf 'in/%s\n' 1 2 > loaded; copy -done loaded > pods; [ $(cat pods loaded | wc -l) = 6 ]
		cat $(find out -type f -name '[0-9]' | sort) | xargs`, "3 of 4 items done", "1 2 3 4")
}

// TestPipeline: with room for one pod, each shape replaces the idle pod of the one before.
func TestPipeline(t *testing.T) {
	u := newTeam(t)
	task := func(script string) string {
		return "task \"t\" {\ndriver = \"containerd\"\nconfig {\nimage = \"busybox:1.37\"\n" +
			"entrypoint = [\"sh\", \"-c\", \"" + script + "\"]\n}\n}\n"
	}
	harness.WriteFile(t, u.dir+"/project/jobs.hcl", `job "make" {
		count = 3
		output "o" { path = "/o" }
		`+task("d=/o/${partition.index}; mkdir $d; echo x > $d/x; chmod 555 $d /o")+`}
	job "count" {
		count = 1
		input "in" {
			source = "job://make/o"
			mount  = "/in"
		}
		output "n" { path = "/n" }
		`+task("! touch /in/new && cat /in/*/x | wc -l > /n/lines")+"}\n")
	u.run("run -j 1 jobs.hcl -o result; grep -x 3 $(find result -name lines)")
}

func TestJobRun(t *testing.T) {
	u := newTeam(t)
	u.run(`select_namespace; on="-on kubernetes -image busybox:1.37 -pod ../small.yaml"; trap 'cat ~/stderr' EXIT
		`+harness.JobRunScenario, harness.JobRunScenarioOutput)
}

func TestWorker(t *testing.T) {
	u := newTeam(t)
	harness.WriteFile(t, u.dir+"/project/worker.sh", `exec 3< $SHEAF_WORKER_IN 4> $SHEAF_WORKER_OUT
		echo '{"ready":1}' >&4
		while read -r request <&3; do
			echo "request $((n += 1))"
			echo "$request" | grep -o '"id":[^,]*' | head -n 1 | awk '{ print "{" $0 ",\"exit_code\":0}" }' >&4
		done`)
	u.run("run -image busybox:1.37 -j 1 -sweep i=1..3 -worker -- sh worker.sh", "request 3")
}

// TestWorkerWithMounts: each request finds only its own input in the pod's fixed mounts. The plain task gets the image of the flag.
func TestWorkerWithMounts(t *testing.T) {
	u := newTeam(t)
	harness.WriteFile(t, u.dir+"/project/job.hcl", `job "w" {
		input "in" {
			source = "in"
			mount  = "/in"
		}
		split { glob = "*" }
		output "out" { path = "/out" }
		task "t" {
			driver = "exec"
			worker {}
			config {
				command = "sh"
				args = ["-c", <<-END
					exec 3< $SHEAF_WORKER_IN 4> $SHEAF_WORKER_OUT; echo '{"ready":1}' >&4
					while read -r request <&3; do
						echo $((n += 1)) $(ls /in /out) > /tmp/seen; cp /tmp/seen /out/$(ls /in)
						echo "$request" | grep -o '"id":[^,]*' | head -n 1 | awk '{ print "{" $0 ",\"exit_code\":0}" }' >&4
					done
				END
				]
			}
		}
	}`)
	u.run(`mkdir in; touch in/a in/b; run -j 1 -image busybox:1.37 job.hcl -o result; cat $(find result -name '[ab]' | sort)`,
		"1 /in: a /out:\n2 /in: b /out:\n")
}

// TestQuickstart runs the job of docs/quickstart.md, which names no image, with that page's command.
func TestQuickstart(t *testing.T) {
	u := newTeam(t)
	push(t, "library/debian:13", busybox(t))
	_, job, _ := strings.Cut(harness.ReadFile(t, "../../docs/quickstart.md"), "```hcl\n")
	job, _, _ = strings.Cut(job, "```")
	harness.WriteFile(t, u.dir+"/project/words.hcl", job)
	blocks := commands(t, "quickstart.md")
	block := blocks[slices.IndexFunc(blocks, func(b string) bool { return strings.Contains(b, "-on kubernetes") })]
	u.run("mkdir texts; echo one two > texts/a.txt; echo one > texts/b.txt; exits 5 run words.hcl\n"+
		strings.Replace(block, "-on kubernetes", `"${user[@]}"`, 1), "add -image IMAGE", "a.txt 2\nb.txt 1\n")
}

// TestOwnImage: a task has the entrypoint and the named user of its image. With a writable root, it has a pod of its own.
func TestOwnImage(t *testing.T) {
	needOwnCluster(t)
	u, image := newTeam(t), busybox(t)
	image.User, image.Passwd, image.Entrypoint = "ann", "ann:x:1234:1234::/:/bin/sh\n", []string{"sh", "-c"}
	push(t, "team/own:1", image)
	harness.WriteFile(t, u.dir+"/project/job.hcl", `job "own" {
		count = 3
		task "t" {
			driver = "containerd"
			config {
				image         = "`+ownRegistry+`/team/own:1"
				args          = ["grep -q '^overlay / overlay rw' /proc/mounts && echo $(id -u) $(uname -n) > /o/pod${partition.index}"]
				writable_root = true
			}
		}
		retry { attempts = 1 }
		output "o" { path = "/o" }
	}`)
	u.run(`run -j 2 job.hcl -o result; [ $(cat $(find result -name 'pod?') | grep ^1234 | sort -u | wc -l) = 3 ]`)
}

func TestBucketToBucket(t *testing.T) {
	needOwnCluster(t)
	s3test.Install(t)
	newTeam(t).run(`S3_ADDRESS=10.99.0.1:7070; select_namespace; on='-on kubernetes -image busybox:1.37 -j 1 -pod ../keys.yaml'
		configure() { k create secret generic aws --from-file $1; }
		echo 'spec: {volumes: [{name: aws, secret: {secretName: aws}}], containers: [{volumeMounts: [{name: aws, mountPath: /aws}],
		  env: [{name: AWS_CONFIG_FILE, value: /aws/config}], resources: {requests: {cpu: 200m}}}]}' > ../keys.yaml
		{ `+s3test.Scenario+` } 2>&1 | grep -E "^(ran |[a-c]:|[A-Z]+$)"; k delete secret aws`, s3test.ScenarioOutput)
}

func TestPython(t *testing.T) {
	needOwnCluster(t)
	u, image := newTeam(t), busybox(t)
	files := u.run(`library=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
		ldd /usr/bin/python3 $library/lib-dynload/*.so | grep -o '/[^ :]*'; find $library -name '*.py'`)
	for _, name := range strings.Fields(files) {
		image.Files[name[1:]] = []byte(harness.ReadFile(t, name))
	}
	image.Links["bin/python3"] = "/usr/bin/python3"
	push(t, "library/python:3", image)
	harness.WriteFile(t, u.dir+"/project/count.py", `import os, sheaf
options = dict(on="kubernetes", image="python:3", pod="../small.yaml", kubectl="--as user -n " + os.environ["NAMESPACE"])
print(list(sheaf.map(lambda path: (open(path).read(), os.getuid()), sheaf.files("*.txt"), **options)))
`)
	source, _ := filepath.Abs("../../python")
	u.run("printf 1 > a.txt; printf 2 > b.txt; PYTHONPATH="+source+" /usr/bin/python3 -B count.py", "[('1', 65534), ('2', 65534)]")
}

//go:build kubernetes

package kubernetes

import (
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/harness"
)

func TestThumbnails(t *testing.T) {
	u := newTeam(t)
	push(t, "dpokidov/imagemagick:7.1.0-47-ubuntu", containerdtest.ImageMagick(t))
	if err := os.CopyFS(u.dir+"/project", os.DirFS("../../examples/thumbnails")); err != nil {
		t.Fatal(err)
	}
	u.run("run thumbnails.hcl -o result; identify $(find result -name image1.jpg)", "100x75", "tasks run as 65534")
}

// TestManual types the first command of docs/pods.md.
func TestManual(t *testing.T) {
	u := newTeam(t)
	_, rest, _ := strings.Cut(harness.ReadFile(t, "../../docs/pods.md"), "```sh\n")
	command, _, _ := strings.Cut(rest, "```")
	u.run(`k config view --raw --flatten > ../config; export KUBECONFIG=$PWD/../config
		kubectl config set-context --current --namespace $NAMESPACE
		`+command, "1\n2\n3\n")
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
		`+task("d=/o/${partition.index}; mkdir $d; echo x > $d/x; chmod 555 $d")+`}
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

package containers

import (
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/everywhere"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestFormOfCurl: one request submits the job that the command line would, and rejected ones store nothing.
func TestFormOfCurl(t *testing.T) {
	startRegistry(t)
	push(t, "python", containerdtest.Build(t, everywhere.Images(t)["python"]))
	dir := harness.TempDir(t) + "/project"
	for name, text := range map[string]string{
		"job.hcl": `variable "day" {}
			job "count" {
				image = "` + registryHost + `/python"
				split { rows = "plan.csv" }
				shell = "python3 count.py ${var.day} ${row.text} # ../outside"
			}`,
		"count.py":     "import sys\nfrom lib import words\nprint(sys.argv[1], words.count(sys.argv[2]))\n",
		"lib/words.py": "def count(text): return len(text.split())\n",
		"plan.csv":     "text\none fish\ntwo red fish\n",
		".env":         "KEY=1",
		"list.hcl": `job "list" {
				shell = "cat *.txt > o/all"
				output "o" {}
			}
			job "show" {
				input "i" { source = "job://list/o" }
				shell = "cat i/all"
			}
			variable "day" {}`,
		`a"b.txt`: "named nowhere\n",
	} {
		harness.WriteFile(t, dir+"/"+name, text)
	}
	got := newLauncher(t, "containerd").runScript(t, dir, `BUCKET_BLOCK=; `+startCluster+`
		put() {
			curl -sS -o ../reply -w '%{http_code}\n' -X ${method:-PUT} -F jobspec=@${spec:-job.hcl} -F var=day=monday "$@" \
				$SHEAF_ADDR/v1/jobs
		}
		files=(-F file=@count.py -F 'file=@lib/words.py;filename=lib/words.py' -F file=@plan.csv)
		head -c 600k /dev/zero > ../large; head -c 20M /dev/zero > ../huge
		put "${files[@]}" -F file=@../large; put -F file=@../huge; put -F 'file=@count.py;filename=../count.py'; put -F file=@count.py
		put "${files[@]}" -F file=@.env
		put "${files[@]}" -H 'Origin: https://example.org'; method=POST put "${files[@]}"; agent job list -q | wc -l
		put "${files[@]}" -F id=by-form; put "${files[@]}" -F id=by-form; jq .created ../reply
		agent job wait -q by-form >&2; curl -sS $SHEAF_ADDR/v1/job/by-form/stdout
		agent job run -q -id by-command -var day=monday job.hcl >&2
		job() { curl -sS $SHEAF_ADDR/v1/job/$1 | jq '.job | del(.task.files[].modified)'; }; diff <(job by-form) <(job by-command)
		sed s,job://list,job://absent, list.hcl > early.hcl; spec=early.hcl put -F id=both # it does not use up its ID
		for _ in 1 2; do spec=list.hcl put -F 'file=@a"b.txt' -F id=both; done; jq -r '.runs[].id' ../reply
		agent job wait -q both-show >&2; curl -sS $SHEAF_ADDR/v1/job/both-show/stdout
		curl -sS $SHEAF_ADDR/v1/job/both-list | jq -r '.job.task.files[].path'`)
	several := "400\n200\n200\nboth-list\nboth-show\nnamed nowhere\na\"b.txt\n"
	if want := "413\n413\n400\n400\n400\n403\n415\n0\n200\n200\nfalse\nmonday 2\nmonday 3\n" + several; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

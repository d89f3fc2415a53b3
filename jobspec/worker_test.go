package jobspec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
)

func TestWorkerErrors(t *testing.T) {
	task := func(lines ...string) string { return "task \"t\" {\n" + strings.Join(lines, "\n") + "\n}\n" }
	const exec, rows = "driver = \"exec\"\nconfig { command = \"x\" }", "split {\nsweep = { a = [1, 2] }\nbatch_size = 2\n}\n"
	for job, want := range map[string]string{
		task(exec, "worker {}"): "<nil>",
		rows + task(exec, "worker {", `items = ["${row.a}"]`, `row = { b = "${row.a}" }`, "}"): "<nil>",
		rows + task(exec, `worker { out = "${row.a}" }`):                                       "has a value for each item",
		task(exec, `worker { row = { b = "${row.a}" } }`):                                      "job.hcl:5:",
		task(exec, "worker { max_partitions = -1 }"):                                           "max_partitions is -1",
		task(exec, `worker { start_timeout = "0s" }`):                                          "start_timeout is 0s",
		task(exec, `env = { SHEAF_WORKER_IN = "x" }`, "worker {}"):                             "is reserved",
		"isolation = \"partition\"\n" + task(exec, "worker {}"):                                "cannot be used with a worker",
		task(`driver = "exec"`, `config { command = "x${attempt}" }`, "worker {}"):             "${attempt} cannot be used",
		task(`driver = "wasm"`, `config { module = "/m.wasm" }`, "worker {}"):                  "does not support workers",
		"shell = \"echo ${attempt}\"\n" + task("worker {}"):                                    "job.hcl:2:9: ${attempt} cannot be used",
		"shell = \"echo ${job.id}\"\n" + task(`env = { A = "${attempt}" }`, "worker {}"):       "<nil>",
	} {
		src := Source{Name: "job.hcl", Dir: "/p", Data: []byte("job \"j\" {\n" + job + "}")}
		if _, _, err := Parse(t.Context(), src, Options{Drivers: schema.BuiltIn()}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngot %v, want %q", job, err, want)
		}
	}
}

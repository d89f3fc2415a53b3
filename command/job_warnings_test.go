package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// splitFlags has the flags for each kind of split.
var splitFlags = map[string]string{
	"count": "-count 2", "glob": "-input data:/in -glob /*", "each": "-input data:/in -each",
	"groups":  "-input data:/in -each -group-by (.)",
	"records": "-input data:/in -records lines", "lines": "-rows list.txt", "column": "-sweep name=a", "table": "-rows t.csv",
	"sweep": "-sweep name=a -sweep city=b",
}

func warningFiles() map[string]string {
	job := func(args, more string) string {
		return `{"name": "j", "task": {"name": "t", "driver": "exec", "config": {"command": "env", "args": ` + args + `}}` + more + "}"
	}
	const rows = `, "split": {"rows": {"columns": ["name"], "values": [["$(x)"]]}}`
	const over = `{"kind": "over", "over": {"input": "i", "glob": "/*"}}`
	return map[string]string{
		"data/a": "", "list.txt": "a b\n", "t.csv": "name,city\n$(x),Paris\n",
		"a/conf": "1", "b/conf": "2", "a/run*": "a", "here/run*": "b",
		"script.json":  job(`["sh", "-c", "echo ${row.name}"]`, rows),
		"param.json":   job(`["sh", "-c", "echo ${param.p}"]`, `, "parameters": [{"name": "p", "default": "${schedule.date}"}]`),
		"range.json":   job(`[]`, `, "split": {"sweep": [{"name": "n", "values": ["a..e"]}]}`),
		"outputs.json": job(`[]`, `, "outputs": [{"name": "o", "path": "/o"}]`),
		"reuse.json":   job(`[]`, `, "reuse": true, "keep": 2`),
		"key.json": job(`["${item.key}"]`, `, "inputs": [{"name": "i", "source": "data", "mount": "/in"}],
"split": {"glob": "/*", "each": true}`),
		"cross.json": job(`["${item.key}"]`, `, "inputs": [{"name": "i", "source": "data", "mount": "/in"}],
"split": {"each": true, "combine": {"kind": "cross", "of": [`+over+`, `+over+`]}}`),
		"attribute.json": job(`["${node.attr.cpu.cores}", "${node.attr.rack}"]`, ""),
		"twice.hcl":      strings.Replace(countJobspec, "count = 3", `meta = { a = 1, "a" = 2 }`, 1),
		"caf\xe9/j.hcl":  strings.Replace(splitJobspec, "file:///srv/texts", ".", 1),
		"unused.hcl":     "variable \"v\" { default = 1 }\n" + countJobspec,
	}
}

// TestEveryReferenceIsFilledOrRejected: a reference is valid exactly for the splits that have a value for it.
func TestEveryReferenceIsFilledOrRejected(t *testing.T) {
	t.Chdir(treetest.Write(t, warningFiles()))
	for split, flags := range splitFlags {
		template := runCLI(t.Context(), strings.Fields("job run -print "+flags+" -env X=ENV -output o:/PATH -- echo ARG")...).out
		job, err := readBack(template)
		if err != nil {
			t.Fatal(err)
		}
		for _, ref := range slices.Concat(sheaf.References, sheaf.ItemReferences, []string{"row.name", "row.1", "param.p"}) {
			for _, position := range []string{"ARG", "ENV", "PATH"} {
				_, err := readBack(strings.Replace(template, position, "${"+ref+"}", 1))
				fits := position == "ARG" || position == "ENV" && !job.Split.Repeats(ref) // only an argument can be repeated
				if want := fits && slices.Contains(job.References(), ref); (err == nil) != want {
					t.Errorf("${%s} in %s with %s: got %v, want accepted %t", ref, position, split, err, want)
				}
			}
		}
	}
}

// TestWarnings: each command line does something else than it seems to, and must report that. Those without a want are right,
// and must be left alone.
func TestWarnings(t *testing.T) {
	r := startRecorder(t, warningFiles())
	const table, each = "-rows t.csv ", "-input data:/in -each "
	for _, tt := range []struct{ args, want string }{ // arguments are separated by spaces, and _ is a space within one
		{table + "-- sh -c echo_{name}", ""}, // a shell gets the value as a variable
		{table + "-- timeout 5 sh -c echo_{name}", ""},
		{table + "-- env A=1 /bin/bash -ce echo_{name}", ""},
		{table + "-- bash -o pipefail -c -- echo_{name}", ""},
		{table + "-- bash -c -eo pipefail echo_{name}", ""},
		{table + "-image alpine -- -c echo_{name}", ""},
		{table + "-- python3 -u -c print('{name}')", "script of python3"},
		{table + "-- perl -ne print_{name}", "script of perl"},
		{table + "-- awk -F , /{name}/", "script of awk"},
		{table + "-- flock lock -c echo_{name}", "script of flock"},
		{each + "-- sh -c wc_{}", ""},
		{"script.json", "${row.name} becomes a part"},
		{"-param p=a;b param.json", "${param.p} becomes a part"},
		{"-param p=a param.json", ""},
		{"param.json", ""},
		{table + "-- sh -c echo_{city}", ""},
		{table + "-- sh -c {name}", ""},
		{table + `-- sh -c echo_"$1" sh {name}`, ""},
		{table + "-- sh script.sh -c {name}x", ""},
		{"-input data:/in -each key.json", "${item.key} is empty"},
		{"cross.json", "${item.key} is empty"},
		{"twice.hcl", `key "a" is set twice`},
		{table + "-- echo {sample}", "{sample} stays as it is: the columns are {name}, {city}"},
		{table + "-- echo {1/.}.bam", "{1/.} stays"},
		{table + "-- grep {name}[0-9]{2}", "write {2,2}"},
		{table + "-- echo {1}.{2}", ""},
		{"-input data:/in -records lines -- sh -c grep_7|wc", "standard input is empty"},
		{"-input data:/in -records lines -- wc {}", ""},
		{table + "-- echo x{nme}", "{nme} stays"},
		{"-sweep n=0..8:4 -- echo", "not a range"},
		{"-sweep n=2024-01-01..2024-01-03 -- echo", "not a range"},
		{"-sweep n={1..5} -- echo", "not a range"},
		{"-sweep n=1-20%5 -- echo", "not a range"},
		{"range.json", "not a range"},
		{"-sweep n=../a,a/../b,2024-01,1..3,-1,1e-3 -- echo", ""},
		{"-sweep n=a,_b -- echo", "keeps its spaces"},
		{`-sweep n="a"_b,c -- echo`, "quotes"},
		{"-local outputs.json", "add -o DIR"},
		{"-local -o kept outputs.json", ""},
		{"-local reuse.json", "keep in the jobspec has no effect"},
		{"-file a/conf -file ./a/conf -- true", ""},
		{"-name a -name b -- true", "-name is set 2 times"},
		{"-o= -- true", "-o has no effect"},
		{"-env A=1 -env A=2 -- true", "-env sets A more than once"},
		{"-input a:/x -input b:/x/ outputs.json", "-input sets /x more than once"},
		{"-var v=2 unused.hcl", "never reads var.v"},
		{"-- cat caf\xe9", "not valid UTF-8"},
		{"-input data:/in -glob /caf\xe9* -- true", "UTF-8"},
	} {
		args := strings.Fields("job run " + tt.args)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "_", " ")
		}
		got := r.observe(t, "", args...).diagnostics()
		if !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", args, got, tt.want)
		}
	}

	if got := runCLI(t.Context(), "job", "run", "-print", "caf\xe9/j.hcl"); !strings.Contains(got.out, "/caf%E9") {
		t.Errorf("got %+v, want a source in the jobspec's directory", got)
	}
	t.Setenv("SHEAF_ADDR", r.agent.String())
	if got := runCLI(t.Context(), "job", "run", "-detach", "attribute.json").diagnostics(); strings.Count(got, "is empty on node") != 1 {
		t.Errorf("got %q, want a warning about ${node.attr.rack} alone", got)
	}

	t.Chdir("here")
	for _, args := range []string{"-file ../a/conf -file ../b/conf -- true", "-file ../a/run -- ./run", "-file run -- ../a/run"} {
		if got := r.observe(t, "", strings.Fields("job run "+args)...); got.code != exit.Usage || !strings.Contains(got.err, "rename one") {
			t.Errorf("%s: got %+v, want an error about two files of one name", args, got.cliResult)
		}
	}
	in, err := os.Open("../t.csv")
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	t.Setenv("SHEAF_ADDR", r.agent.String())
	got := runCLIWithInput(t.Context(), in, "job", "run", "-detach", "--", "true")
	if !strings.Contains(got.err, "standard input has data") {
		t.Errorf("got %q, want a warning about standard input", got.err)
	}
}

func csvQuote(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }

// TestLocalRunsTheShellsPrograms: -local ran the system's program in place of that of the active environment, and a copy of
// an environment's interpreter, which then lost its packages.
func TestLocalRunsTheShellsPrograms(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	dir := treetest.Write(t, map[string]string{
		"bin/uname*": "#!/bin/sh\necho mine\n", "interpreter*": "#!/bin/sh\necho $0\n",
		".venv/pyvenv.cfg": "", ".venv/bin/python": "-> ../../interpreter",
	})
	t.Chdir(dir)
	t.Setenv("PATH", filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	for args, want := range map[string]string{"uname": "mine\n", "sh -c uname": "mine\n", ".venv/bin/python": dir + "/.venv/bin/python\n"} {
		if got := runCLI(t.Context(), strings.Fields("job run -local -- "+args)...); got.out != want {
			t.Errorf("%s: got %q, %s, want %q", args, got.out, got.err, want)
		}
	}
	if got := runCLI(t.Context(), "job", "run", "-region", "*", "--", "uname"); !strings.Contains(got.err, dir+"/bin/uname") {
		t.Errorf("on a cluster: got %q, want a warning that names the shell's program", got.err)
	}
}

// TestLocalPrintsTheReduce: the logs of a reduce ended with the temporary agent.
func TestLocalPrintsTheReduce(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Chdir(t.TempDir())
	task := func(script string) string {
		return fmt.Sprintf(`{"name": "t", "driver": "exec", "config": {"command": "sh", "args": ["-c", %q]}}`, script)
	}
	writeFile(t, "job.json", `{"name": "j", "task": `+task("echo part; echo 1 > f")+`, "outputs": [{"name": "o", "path": "."}],
		"reduce": {"name": "r", "task": `+task("echo sum; echo note >&2")+`}}`)
	if got := runCLI(t.Context(), "job", "run", "-local", "job.json"); got.out != "part\nsum\n" || !strings.Contains(got.err, "note\n") {
		t.Errorf("got %q and %q, want the output of the partition and of the reduce", got.out, got.err)
	}
	for range 2 { // the second result replaces the first
		got := runCLI(t.Context(), "job", "run", "-local", "job.json", "-o", "result")
		for name, want := range map[string]string{"stdout": "part\n", "reduce.stdout": "sum\n", "reduce.stderr": "note\n"} {
			if text, err := os.ReadFile("result/" + name); string(text) != want || got.code != 0 {
				t.Errorf("%s: got %q, %v, want %q\n%s", name, text, err, want, got.err)
			}
		}
	}
}

// TestPlaceholdersStayText: wherever the script of a shell is, a value reaches it as a variable.
func TestPlaceholdersStayText(t *testing.T) {
	t.Chdir(treetest.Write(t, warningFiles()))
	for _, shell := range []string{"-- sh -c", "-- timeout 5 sh -c", "-- env A=1 /bin/bash -ce", "-- bash -o pipefail -c --",
		"-- bash -c -eo pipefail", "-image alpine -- -c"} {
		got := runCLI(t.Context(), append(strings.Fields("job run -print -rows t.csv "+shell), "echo {name}")...)
		if !strings.Contains(got.out, shellscript.ValuePrefix+"1") || strings.Contains(got.out, "echo ${row.name}") {
			t.Errorf("%s: got %+v, want a variable in the script", shell, got)
		}
	}
}

package command

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// flagSamples has a value for each flag of the commands that take a job or a run. A boolean flag needs none.
var flagSamples = map[string]string{
	"agent-binary": "missing", "host-cache": "cache", "rate": "0/s", "via": "no,host", "edits": "send", "cwd": "/bin", "entrypoint": "env",
	"address": "$ADDR/other", "token": "secret", "namespace": "team", "region": "us", "t": "x",
	"ca-cert": "missing.pem", "client-cert": "missing.pem", "client-key": "missing.pem", "tls-server-name": "server",
	"var": "v=2", "var-file": "v.vars", "param": "p=2", "image": "alpine", "wasm": "m.wasm", "name": "other", "count": "7",
	"input": "more:/more", "glob": "/*.md", "base-path": "/in/sub", "batch-size": "5", "output": "extra:/extra", "env": "A=1",
	"group-by": "(.)", "sweep": "z=1,2", "records": "csv", "max-bytes": "1KiB", "header": "1", "rows": "other.csv",
	"memory": "1GiB", "max-memory": "2G", "disk": "1G", "cores": "2", "j": "3", "task-timeout": "1m", "retries": "0",
	"file": "v.vars",
	"o":    "result", "id": "mine", "timeout": "1ns", "partitions": "1", "n": "1", "partition": "1", "provenance": "stdout",
	"attempt": "2", "tail": "1", "filter": `name == "other"`, "per-page": "1", "page-token": "zzz", "priority": "9", "parallelism": "2",
	"secret": "name=file", "only": "other", "separator": ";", "quotes": "none", "state": "failed", "sort": "duration", "with": "more",
	"on": "moon", "kubectl": "-nteam", "pod": "missing.yaml", "relay-image": "other",
	"nodes": "2", "walltime": "1h", "sbatch": "-pshort", "advertise": "login", "limit": "1",
}

// runSamples has the values for the flags that only `agent run` has, or that have another meaning or default there.
var runSamples = map[string]string{
	"image": "docker-archive:missing.tar", "done": "more", "done-by": "a",
	"project": "more", "ignore": "more", "redo": "none",
	"n": "2", "gpus": "99", "retries": "1", "timeout": "1m", "tolerate": "1", "stop-after": "1", "conda": "missing.yml",
}

// unobservableFlags flags have no effect that a test without a terminal can see.
var unobservableFlags = []string{"help", "no-color"}

func matrixFiles() map[string]string {
	job := func(more string) string {
		return `{"name": "j", "task": {"name": "t", "driver": "exec", "config": {"command": "true"}}` + more + "}"
	}
	const input = `, "inputs": [{"name": "input", "source": "data", "mount": "/in"}]`
	return map[string]string{
		"data/a.txt": "a\n", "data/b.txt": "b\n", "more/c.txt": "c\n",
		"t.csv": "a,b\n1,2\n", "other.csv": "a,b\n3,4\n", "v.vars": "v = 3\n",
		"plain.json":    job(`, "parameters": [{"name": "p", "default": "1"}]`),
		"glob.json":     job(input + `, "split": {"glob": "/*"}`),
		"reuse.json":    job(input + `, "reuse": true, "backups": false, "namespace": "own", "split": {"glob": "/*"}`),
		"sweep.json":    job(`, "split": {"sweep": [{"name": "a", "values": ["1", "2"]}]}`),
		"standing.json": job(`, "reuse": true, "periodic": {"cron": "0 3 * * *"}, "parameters": [{"name": "p", "default": "1"}]`),
		"region.json":   job(`, "region": "eu"`),
		"regions.json":  job(`, "count": 2, "multiregion": {"regions": [{"name": "eu"}, {"name": "us"}]}`),
	}
}

// runModes are the ways to use `job run`. The flag under test goes first.
var runModes = []string{
	"plain.json", "-detach glob.json", "reuse.json", "-detach sweep.json", "region.json", "-detach regions.json",
	"standing.json", "-now standing.json",
	"-now -detach standing.json", "-local plain.json", "-local reuse.json", "-local -o kept glob.json",
	"-detach plain.json", "-hold plain.json",
	"-print plain.json", "-print standing.json", "-json plain.json",
	"-- true", "-local -- true", "-print -- true", "-detach -image busybox -- true", "-detach -count 3 -- true",
	"-detach -input data:/in -glob /* -- /bin/true", "-detach -input data:/in -each -- true {}",
	"-detach -input data:/in -records lines -- true {}",
	"-detach -rows t.csv -- true {a}", "-detach -rows - -- true {}", "-detach -sweep a=1,2 -- true {a}",
}

var otherModes = map[string][]string{
	"run":            {"data/*.txt -- cat", "-- true", "-dry-run -- echo {}", "-dry-run -o kept -rows t.csv -- echo {a} {out}"},
	"job plan":       {"plain.json", "glob.json", "-diff glob.json", "sweep.json", "standing.json", "regions.json"},
	"job validate":   {"plain.json"},
	"input preview":  {"glob.json"},
	"standing start": {"standing", "-detach standing"},
	"job results":    {finishedRun, "-o kept " + finishedRun, "-failed " + finishedRun, "-provenance stdout " + finishedRun},
	"job logs":       {finishedRun, finishedRun + "/0"},
	"job inspect":    {finishedRun},
	"job retry":      {finishedRun},
	"job update":     {"-priority 1 " + finishedRun},
	"job explain":    {finishedRun},
	"partition list": {finishedRun},
	"job status":     {finishedRun},
	"job wait":       {finishedRun},
	"job hold":       {finishedRun},
	"job release":    {finishedRun},
	"job history":    {finishedRun},
	"job timeline":   {finishedRun},
	"job list":       {""},
	"job init":       {"-"},
	"gossip keygen":  {""},
}

// expectedNoOps lists the cells in which a flag selects the default, or has an effect that the finished run cannot show.
var expectedNoOps = regexp.MustCompile(strings.Join([]string{
	`^job run -exec .*-- `,                   // the default driver
	`^run -group-by .*-- echo {}`,            // each line is a group of its own
	`^(job )?run -quotes .*-rows t.csv`,      // the table has no quotes
	`^job inspect -json `,                    // the default format
	`^job retry -failed `,                    // the default selection
	`^job run -unordered -local ([^-]|-- )`,  // all partitions have ended
	`^run -header 1 .*-rows t.csv `,          // its header is evident
	`^job run -no-header -detach -rows - `,   // lines have no header
	`^partition list -sort `,                 // the order may be that of the numbers
	`^job (logs -f|status -watch) `,          // the run has ended
	`^job results -parti(al|tion) .*-failed`, // there are no failed attempts
	`^run -(unordered|q) `,                   // the tasks end in order, and there is no terminal
	// -ui prints an address to stderr; see TestRunServesPage in e2e/page.
	`^run -ui (data/|-- )`,
	// -with, -ignore and -by-time show in the next run with -resume, and -resume needs an earlier run.
	`^run (-(with|ignore) more data/|-by-time |-resume -dry-run )`,
	`^run -no-trace `, // the default in place, without -resume
	// -dry-run is added to a real command, so it accepts the flags that say how tasks would run.
	`^run -(checkpoint|cores|gpus|ignore|j|keep-failed|max-memory|memory|retries|stop-after|tag|timeout|tolerate|ui|with) .*-dry-run `,
	// -q only silences hints here.
	`-q .*-json |^(job run|standing start) -q .*(-detach|-hold)|^job results -q -(o|failed) |^(job init|gossip keygen) -q`,
	// -stale permits stale reads, and these commands need no read.
	`^(job (plan|retry|update|hold|release)|input preview|standing start) -stale `,
}, "|"))

// effect returns the exit code, output, requests and files of a command line.
func effect(t *testing.T, o observation) string {
	t.Helper()
	var written []string
	for _, dir := range []string{"result", "kept"} {
		_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err == nil {
				written = append(written, path)
			}
			return nil
		})
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	out := regexp.MustCompile(`(?m)^[A-Za-z0-9+/]{43}=$`).ReplaceAllString(o.out, "KEY")
	return fmt.Sprint(o.code, out, o.requests, written)
}

// TestEveryFlagTakesEffectOrIsReported: flags were accepted and ignored in some modes, such as -param with -print. In each
// mode, each flag must change the command's behaviour, or a warning or an error must name it.
func TestEveryFlagTakesEffectOrIsReported(t *testing.T) {
	r := startRecorder(t, matrixFiles())
	modes := map[string][]string{"job run": runModes}
	for name, list := range otherModes {
		modes[name] = list
	}
	for name, list := range modes {
		c, _, err := commandTree().Find(strings.Fields(name))
		if err != nil || c.CommandPath() != "agent "+name {
			t.Fatalf("got %v, want the command %s", err, name)
		}
		for _, mode := range list {
			base := r.observe(t, "x\ny\n", strings.Fields(name+" "+mode)...)
			if base.code != 0 {
				t.Errorf("%s %s: got exit code %d, want 0: %s", name, mode, base.code, base.err)
				continue
			}
			baseEffect := effect(t, base)
			for _, f := range allFlags(c) {
				if c.InheritedFlags().Lookup(f.Name) != nil && strings.HasPrefix(mode, "-detach -") {
					continue // these modes differ only in the split
				}
				if name == "run" && f.Name == "detach" && !strings.Contains(mode, "-dry-run") {
					continue // its process would outlive the cell; the scripts of e2e/run test it
				}
				if !slices.Contains(unobservableFlags, f.Name) && !slices.Contains(strings.Fields(mode), "-"+f.Name) {
					r.checkCell(t, name, mode, f, baseEffect)
				}
			}
		}
	}
}

func allFlags(c *cobra.Command) (list []*pflag.Flag) {
	for _, set := range []*pflag.FlagSet{c.LocalFlags(), c.InheritedFlags()} {
		set.VisitAll(func(f *pflag.Flag) { list = append(list, f) })
	}
	return list
}

func (r *recorder) checkCell(t *testing.T, name, mode string, f *pflag.Flag, baseEffect string) {
	t.Helper()
	flag, value := []string{"-" + f.Name}, ""
	if f.NoOptDefVal == "" {
		var ok bool
		if value, ok = flagSamples[f.Name]; name == "job init" && f.Name == "template" {
			value = "count"
		} else if sample, own := runSamples[f.Name]; name == "run" && own {
			value = sample
		} else if !ok {
			t.Fatalf("%s: flag -%s has no entry in flagSamples", name, f.Name)
		}
		flag = append(flag, value)
	}
	args := slices.Concat(strings.Fields(name), flag, strings.Fields(mode))
	line := strings.Join(args, " ")
	got := r.observe(t, "x\ny\n", args...)
	changed := effect(t, got) != baseEffect
	text := strings.ReplaceAll(got.diagnostics(), "_", "-")
	named := regexp.MustCompile(`(^|[^a-z])` + strings.ReplaceAll(f.Name, "-", "[- ]") + `(\b|eter|ificate)`).MatchString(text)
	switch {
	case strings.Contains(text, "-"+f.Name+" has no effect"):
	case got.code == exit.Usage && !named && (value == "" || !strings.Contains(text, value)) && f.Name != "client-key":
		t.Errorf("%s: got %q, want an error that names the flag or its value", line, got.diagnostics())
	case !changed && !named && !expectedNoOps.MatchString(line):
		t.Errorf("%s: got no effect and no warning, want one of them", line)
	}
	if name == "job run" && got.code == 0 && got.job != nil && slices.Contains(args, "-detach") {
		r.checkPrinted(t, args, got.job)
	}
}

// checkPrinted checks that the jobspec of -print is the job that the same command line submits.
func (r *recorder) checkPrinted(t *testing.T, args []string, want *sheaf.Job) {
	t.Helper()
	printed := runCLIWithInput(t.Context(), strings.NewReader("x\ny\n"), slices.Concat(args[:2], []string{"-print"}, args[2:])...)
	if want.Trial { // no jobspec can say that
		if printed.code != 2 {
			t.Errorf("%q with -print: got exit code %d, want 2", args, printed.code)
		}
		return
	}
	got, err := readBack(printed.out)
	if err != nil {
		t.Errorf("%q with -print: got %v, want a valid jobspec\n%s%s", args, err, printed.out, printed.err)
		return
	}
	if a, b := comparableJob(got), comparableJob(want); a != b && !want.Stands() {
		t.Errorf("%q with -print: got\n%s\nwant\n%s", args, a, b)
	}
}

// readBack loads a printed jobspec as if it were saved in the current directory.
func readBack(spec string) (*sheaf.Job, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	job, _, err := jobspec.Eval(jobspec.Source{Name: "printed", Dir: dir, Data: []byte(spec)}, jobspec.Options{Drivers: schema.BuiltIn()})
	if err != nil || job.Split == nil || job.Split.Rows == nil || job.Split.Rows.File == "" {
		return job, err
	}
	// Only Load reads the table. It is slower, because it starts a process.
	b := flagjob.Builder{UI: &output.UI{Stdin: strings.NewReader(spec), Stderr: io.Discard}}
	return b.Load(context.Background(), "-")
}

// comparableJob returns a job without the difference between a parameter's value and its default, and without its table's name.
func comparableJob(job *sheaf.Job) string {
	j := *job
	j.Parameters = slices.Clone(j.Parameters)
	for i, p := range j.Parameters {
		if p.Value != nil {
			j.Parameters[i].Default, j.Parameters[i].Value = p.Value, nil
		}
	}
	if j.Split != nil && j.Split.Rows != nil {
		split := *j.Split
		split.Rows = &sheaf.Rows{Columns: split.Rows.Columns, Values: slices.Collect(split.Rows.All())}
		split.Separator, split.Quotes = "", "" // they have been applied to the rows
		j.Split = &split
	}
	b, _ := json.Marshal(j)
	return string(b)
}

// TestFlagsMeanTheSameWithJobspec: -max-bytes and -group-by were defeated by the jobspec's default batch size, and -collect
// turned backups on.
func TestFlagsMeanTheSameWithJobspec(t *testing.T) {
	t.Chdir(treetest.Write(t, matrixFiles()))
	printed := func(args string) *sheaf.Job {
		got := runCLI(t.Context(), strings.Fields("job run -print "+args)...)
		job, err := readBack(got.out)
		if err != nil {
			t.Fatalf("%s: got %v, %s, want a job", args, err, got.err)
		}
		return job
	}
	for _, flags := range []string{"-max-bytes 1KiB", "-group-by (.)",
		"-group-by (.) -batch-size 2", "-each -group-by (.)", "-records csv -header 1"} {
		got, want := printed(flags+" glob.json").Split, printed(flags+" -input data:/in -glob /* -- true").Split
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %+v, want %+v", flags, got, want)
		}
	}
	if printed("-collect reuse.json").Backups {
		t.Error("-collect: got backups, want none as in the jobspec")
	}
}

// TestEveryCommandRejectsSurplusArguments: a command without a check of its arguments would ignore them.
func TestEveryCommandRejectsSurplusArguments(t *testing.T) {
	takesAny := []string{"agent fmt", "agent config check", "agent run", "agent job run", "agent job stop", "agent help"}
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			visit(sub)
		}
		if !slices.Contains(takesAny, c.CommandPath()) && c.ValidateArgs(strings.Fields("a b c d e")) == nil {
			t.Errorf("%s: got no error for five arguments, want one", c.CommandPath())
		}
	}
	visit(commandTree())
	for _, args := range []string{"job run a.hcl b.hcl", "job run a.hcl -- x", "job run -exec a.hcl", "help job run more"} {
		if got := runCLI(t.Context(), strings.Fields(args)...); got.code != exit.Usage {
			t.Errorf("%s: got exit code %d, want %d", args, got.code, exit.Usage)
		}
	}
}

// TestExplicitDefaults: a jobspec's setting that equals its default silently yielded to flags, as if it were not set.
func TestExplicitDefaults(t *testing.T) {
	const task = `"task": {"name": "t", "driver": "exec", "config": {"command": "true"}}`
	const explicit = `{"name": "j", "namespace": "default", "inputs": [{"name": "i", "source": "data", "mount": "/in"}],
		"split": {"glob": "/*", "batch_size": 1}, ` + task + "}"
	files := matrixFiles()
	files["explicit.json"], files["run.json"] = explicit, `{"id": "r", "job": `+explicit+"}"
	files["explicit.hcl"] = strings.NewReplacer("batch_size = 10", "batch_size = 1", "  split {", "namespace = \"default\"\nsplit {").
		Replace(splitJobspec)
	files["implicit.hcl"] = strings.Replace(splitJobspec, "batch_size = 10", "", 1)
	t.Chdir(treetest.Write(t, files))
	for file, set := range map[string]bool{
		"explicit.hcl": true, "explicit.json": true, "run.json": true, "implicit.hcl": false, "glob.json": false,
	} {
		for flags, setting := range map[string]string{
			"-namespace team": `namespace = "default"`, "-max-bytes 1KiB": "batch_size = 1", "-group-by (.)": "batch_size = 1",
			"-namespace default": "", "-max-bytes 1KiB -batch-size 5": "", "-each -group-by (.)": "", "-records csv -max-bytes 1KiB": "",
		} {
			got := runCLI(t.Context(), strings.Fields("job run -print "+flags+" "+file)...)
			job, err := readBack(got.out)
			if err != nil {
				t.Fatalf("%s %s: got %v, %s, want a job", flags, file, err, got.err)
			}
			if want := set && setting != ""; strings.Contains(got.err, setting+" in the jobspec") != want {
				t.Errorf("%s %s: got %q, want a warning: %t", flags, file, got.err, want)
			}
			if setting == "batch_size = 1" && (job.Split.BatchSize == 1) != set || flags == "-namespace team" && job.Namespace != "team" {
				t.Errorf("%s %s: got namespace %q and batch size %d, want namespace team, or 1 only if explicit",
					flags, file, job.Namespace, job.Split.BatchSize)
			}
		}
	}
}

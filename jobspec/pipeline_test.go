package jobspec

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// shellJob returns a job of four lines, whose second is extra.
func shellJob(name, extra string) string {
	return fmt.Sprintf("job %q {\n  %s\n  shell = \"true\"\n  output \"out\" {}\n}\n", name, extra)
}

func readsJob(source string) string { return fmt.Sprintf(`input "in" { source = "job://%s" }`, source) }

func pipelineSource(text string) Source {
	return Source{Name: "p.hcl", Dir: "/work", Data: []byte(text)}
}

func TestPipelineOrderAndSharedValues(t *testing.T) {
	text := shellJob("report", readsJob("clean/out")) + shellJob("clean", `after = [local.first]`) + shellJob("other", "count = var.n") +
		shellJob("fetch", "count = var.n") + "variable \"n\" { type = number }\nlocals { first = \"fetch\" }\n"
	jobs, warnings, err := ParsePipeline(t.Context(), pipelineSource(text), Options{Vars: map[string]string{"n": "7"}})
	if err != nil || len(warnings) > 0 {
		t.Fatalf("got %v and warnings %v, want neither", err, warnings)
	}
	var got []string
	for _, job := range jobs {
		got = append(got, fmt.Sprint(job.Name, job.Count))
	}
	if want := []string{"fetch7", "clean1", "report1", "other7"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, _, err := Eval(pipelineSource(text), Options{Vars: map[string]string{"n": "7"}}); err == nil {
		t.Error("Eval: got no error, want one about the second job")
	}
}

func TestPipelineDiagnostics(t *testing.T) {
	for _, tc := range []struct {
		text  string
		local bool
		want  string
	}{
		{shellJob("a", `after = ["b"]`) + shellJob("b", readsJob("a/out")), false,
			"p.hcl:7:25: jobs depend on each other in a cycle: a → b → a"},
		{shellJob("a", `after = ["a"]`) + shellJob("b", ""), false, "p.hcl:2:12: jobs depend on each other in a cycle: a → a"},
		{shellJob("align", "") + shellJob("b", readsJob("aligm/out")), false, `p.hcl:7:25: the file has no job "aligm"`},
		{shellJob("b", `after = ["elsewhere"]`), true, `p.hcl:2:12: the file has no job "elsewhere"`},
		{shellJob("a", "") + shellJob("b", readsJob("a/outs")), false, `p.hcl:7:25: job "a" has no output "outs"`},
		{shellJob("a", "") + shellJob("a", ""), false, `p.hcl:6:5: there are two jobs named "a"`},
		{shellJob("a", "") + shellJob("b", `namespace = "x"`), false, "p.hcl:7:15: jobs \"a\" and \"b\" differ in their namespace"},
		{shellJob("a", `periodic { cron = "@daily" }`) + shellJob("b", ""), true, "p.hcl:2:3: a job of a pipeline runs once"},
		{shellJob("a", `periodic { cron = "@daily" }`) + shellJob("b", ""), false, "p.hcl:6:5: the file has standing jobs, and nothing"},
		{shellJob("a", "count = 0") + shellJob("b", "count = -1"), false, "p.hcl:7:11: count is -1"},
		{shellJob("a", `task "t" { driver = "wasm" }`), false, "p.hcl:3:11: shell and the task's driver and config exclude each other"},
		{`job "a" {
  input "in" { source = "in" }
  shell = "cat ${item.path}"
  split {
    glob     = "*"
    group_by = "(.)"
  }
}`, false, "p.hcl:3:11: ${item.path} has several values"},
		{strings.Repeat(shellJob("a", ""), maxJobs+1), false, "p.hcl:501:1: there are too many job blocks"},
	} {
		_, _, err := evalJobs(pipelineSource(tc.text), Options{Local: tc.local}, maxJobs)
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("got %v, want %s", err, tc.want)
		}
	}
	_, warnings, err := evalJobs(pipelineSource(shellJob("a", `after = ["elsewhere"]`)+shellJob("b", "")), Options{}, maxJobs)
	if err != nil || len(warnings) != 1 || warnings[0].Line != 2 {
		t.Errorf("a job of the cluster: got %v and warnings %v, want one warning in line 2", err, warnings)
	}
}

func TestLocalDefaultsKeepExplicitSettings(t *testing.T) {
	text := shellJob("a", "") + shellJob("b", "reuse = false\nretry { attempts = 3 }\ntask \"t\" {\nresources { memory = 128 }\n}")
	jobs, _, err := evalJobs(pipelineSource(text), Options{Local: true}, maxJobs)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"true 1 [memory disk pids]", "false 3 [disk pids]"} {
		if got := fmt.Sprint(jobs[i].Reuse, jobs[i].Retry.Attempts, jobs[i].Task.Resources.Unlimited); got != want {
			t.Errorf("job %s: got %s, want %s", jobs[i].Name, got, want)
		}
	}
}

// TestShellValuesAreData: whatever surrounds a reference, the script either gets its exact value or is rejected.
func TestShellValuesAreData(t *testing.T) {
	const value = "-a  'b' \"c\" $(echo d) `echo e` * \\f"
	for script, accepted := range map[string]bool{
		`printf %s, @`: true, `printf %s, "@"`: true, `printf %s, '@'`: true, `x=@; printf %s, "$x"`: true,
		`printf %s, "$(printf %s @)"`: true, `printf %s, "$(printf %s '@')"`: true, "tr -d '\\n' <<E\n@,\nE": true,
		"tr -d '\\n' <<'E'\n@,\nE": true, `printf %s, $'@'`: true, `printf %s, \@`: true, `sh -c 'printf %s, @'`: true,
		`eval echo @`: false, `sh -c "echo $0 @"`: false, `declare -i x=@`: false, "sh <<E\n@\nE": false,
		`echo $((@))`: false, `[[ @ -eq 1 ]]`: false, `a[@x]=1`: false,
	} {
		rewritten, _, problem := referencesToVariables(strings.ReplaceAll(sheaf.EscapeTemplate(script), "@", "${item.name}"), true)
		if (problem == nil) != accepted {
			t.Errorf("%s: got error %v, want accepted = %t", script, problem, accepted)
		}
		if problem != nil {
			continue
		}
		cmd := exec.CommandContext(t.Context(), "bash", "-c", rewritten)
		cmd.Env = append(os.Environ(), valueVariable(0)+"="+value)
		if got, err := cmd.CombinedOutput(); string(got) != value+"," {
			t.Errorf("%s: got %q (%v), want %q", rewritten, got, err, value+",")
		}
	}
}

// FuzzShell checks that any script is rejected, or becomes a valid one that uses the variable of each reference.
func FuzzShell(f *testing.F) {
	for _, script := range []string{`a "${item.name}" '${item.key}' $(b ${item.name})`, "sh -c 'a ${row.x}' <<'E'\n${row.y}\nE",
		"a ${b} # ${c\xde}"} {
		f.Add(script)
	}
	f.Fuzz(func(t *testing.T, template string) {
		script, refs, problem := referencesToVariables(template, true)
		if problem != nil || len(refs) == 0 {
			return
		}
		if _, err := shellscript.Parse(script); err != nil || !strings.Contains(script, valueVariable(len(refs)-1)) {
			t.Errorf("%q: got %q, %v, want a valid script with %d variables", template, script, err, len(refs))
		}
	})
}

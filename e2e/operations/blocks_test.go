package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// home is the reader's directory.
const home = "/root/"

// follow does what a block says, which depends on its content.
func (r *reader) follow(i int) error {
	b := r.blocks[i]
	switch b.kind {
	case "text":
		return r.checkOutput(i)
	case "sh":
		if b.needsCheckout() {
			return r.runInCheckout(i)
		}
		return r.runCommands(i)
	case "yaml", "python":
		return r.writeFile(i)
	case "json":
		if strings.Contains(b.text, `"task": {`) {
			return r.runJob(i)
		}
		return r.checkReply(i)
	case "hcl":
		top := topLevelNames(b.text)
		switch {
		case slices.Contains(top, "job"):
			return r.runJob(i)
		case slices.Contains(top, "pool"), strings.Contains(b.text, "policy = ") || strings.Contains(b.text, "capabilities = "):
			return r.writeFile(i)
		case len(top) > 0:
			return r.startWithConfig(b.text)
		}
	}
	return fmt.Errorf("unknown kind of example:\n%s", b.text)
}

// needsCheckout reports whether a block has commands for a clone of the repository.
func (b block) needsCheckout() bool {
	words := strings.Fields(b.text)
	return b.kind == "sh" && (words[0] == "make" || words[0] == "go")
}

// topLevelNames returns the names of the outermost blocks and arguments.
func topLevelNames(content string) (names []string) {
	file, diags := hclsyntax.ParseConfig([]byte(content), "", hcl.InitialPos)
	body, ok := file.Body.(*hclsyntax.Body)
	if diags.HasErrors() || !ok {
		return nil
	}
	for _, b := range body.Blocks {
		names = append(names, b.Type)
	}
	for name := range body.Attributes {
		names = append(names, name)
	}
	return names
}

// writeFile writes a block to the file that the page names; later commands or jobs must use it.
func (r *reader) writeFile(i int) error {
	b := r.blocks[i]
	namesFile := func(later block) bool { return later.kind == "hcl" && strings.Contains(later.text, b.file) }
	if b.file == "" || !r.mentionedLater(i, b.file) && !slices.ContainsFunc(r.blocks[i+1:], namesFile) {
		return errors.New("the preceding paragraph names no file that later commands use")
	}
	r.s.write(r.machine+home+b.file, b.text)
	return nil
}

// runJob runs a job until it ends, or leaves that to the page's commands if they use its file. Every output must then have
// files.
func (r *reader) runJob(i int) error {
	b := r.blocks[i]
	name, outputs := jobNames(b)
	if b.file != "" {
		isRun := func(command string) bool { return r.mentionedLater(i, command+b.file) }
		if !slices.ContainsFunc([]string{" run ", "job run -local ", "job run -on local ", "job run -on local -resume "}, isRun) {
			return fmt.Errorf("no later command runs %s", b.file)
		}
		return r.writeFile(i)
	}
	path := name + "." + b.kind
	r.s.write(r.machine+home+path, b.text)
	r.results++
	result := fmt.Sprintf("results/%d", r.results)
	out, err := r.s.output(r.machine, fmt.Sprintf("agent job run %s -o %s", path, result))
	if err != nil {
		return fmt.Errorf("job %q: %w\n%s\n--- printed\n%s", name, err, b.text, out)
	}
	for _, o := range outputs {
		if files, _ := filepath.Glob(r.s.path(r.machine + home + result + "/outputs/" + o + "/*")); len(files) == 0 {
			return fmt.Errorf("job %q: the output %s is empty\n%s", name, o, out)
		}
	}
	return nil
}

// jobNames returns the names of a job and its outputs.
func jobNames(b block) (name string, outputs []string) {
	if b.kind == "json" {
		var job struct{ Name string }
		_ = json.Unmarshal([]byte(b.text), &job)
		return job.Name, nil
	}
	file, _ := hclsyntax.ParseConfig([]byte(b.text), "", hcl.InitialPos)
	var find func(body *hclsyntax.Body)
	find = func(body *hclsyntax.Body) {
		for _, inner := range body.Blocks {
			switch inner.Type {
			case "job":
				name = inner.Labels[0]
				find(inner.Body)
			case "reduce":
				find(inner.Body)
			case "output":
				outputs = append(outputs, inner.Labels[0])
			}
		}
	}
	find(file.Body.(*hclsyntax.Body))
	return name, outputs
}

// baseConfig is the configuration that partial examples are combined with.
const baseConfig = `server {
  enabled = true
}
client {
  enabled = true
  drivers = ["exec"]
}
`

// startWithConfig starts an agent with a configuration, replacing the running one. The data directory is named after the
// machine: an agent kills the leftovers of an earlier one with the same directory, and machines see each other's
// processes.
func (r *reader) startWithConfig(config string) error {
	if !strings.Contains(config, "enabled") { // its block replaces that of baseConfig, and the example shows only a setting to add
		config = strings.Replace(config, "server {", "server {\n  enabled = true", 1)
	}
	r.s.write(r.machine+"/root/base.hcl", baseConfig)
	r.s.write(r.machine+"/etc/sheaf.d/agent.hcl", config)
	r.s.write(r.machine+"/root/own.hcl", fmt.Sprintf("data_dir = %q\n", "/var/lib/"+r.machine))
	return r.start("agent start -config /root/base.hcl -config /etc/sheaf.d -config /root/own.hcl")
}

// start starts an agent, replacing the running one and its data, and waits until it is ready.
func (r *reader) start(agent string) error {
	out, err := r.s.output(r.machine, fmt.Sprintf(`
		if systemctl is-active agent 2>/dev/null; then systemctl stop agent; fi
		rm -rf /var/lib/%s
		printf '[Service]\nExecStart=%%s\n' %q > /etc/systemd/system/agent.service
		systemctl start agent
		ready() {
			for url in http://127.0.0.1 https://127.0.0.1 https://10.0.0.1; do
				! curl -kfs -m 2 -o /dev/null $url:7610/readyz || return 0
			done
			false
		}
		until ready; do systemctl is-active agent || { cat /run/units/agent.log; exit 1; }; sleep 0.1; done`, r.machine, agent))
	if err != nil {
		return fmt.Errorf("%s: %q: %w\n%s", r.machine, agent, err, out)
	}
	return nil
}

var (
	poolCommand  = regexp.MustCompile(`^agent pool run\b[^#&]*`)
	agentCommand = regexp.MustCompile(`^agent (dev|start)\b[^#&]*`)
	exitCode     = regexp.MustCompile(`# exit code (\d+)$`)
)

// runCommands types the page's commands. All must succeed, except lines for which the page gives an exit code. An agent
// or a launcher that runs until stopped gets its own terminal.
func (r *reader) runCommands(i int) error {
	b := r.blocks[i]
	r.printed = ""
	script := ""
	flush := func() error {
		if script == "" {
			return nil
		}
		out, err := r.s.output(r.machine, script)
		if err != nil {
			return fmt.Errorf("%w\n%s\n--- printed\n%s", err, b.text, out)
		}
		r.s.t.Logf("%s:%d\n%s", b.page, b.line, strings.TrimSpace(out))
		r.printed += out
		script = ""
		return nil
	}
	for line := range strings.Lines(b.text) {
		line = strings.TrimSuffix(line, "\n")
		if agent := agentCommand.FindString(line); agent != "" {
			if err := flush(); err != nil {
				return err
			}
			if err := r.start(strings.TrimSpace(agent)); err != nil {
				return err
			}
		} else if launcher := poolCommand.FindString(line); launcher != "" {
			r.s.write(r.machine+"/etc/systemd/system/launcher.service", "[Service]\nExecStart=env HOME=/root "+launcher+"\n")
			script += "systemctl start launcher\n"
		} else if m := exitCode.FindStringSubmatch(line); m != nil {
			script += fmt.Sprintf("ends=0\n%s\n[ $ends = %s ]\n", exitCode.ReplaceAllString(line, "|| ends=$?"), m[1])
		} else {
			script += line + "\n"
		}
	}
	if err := flush(); err != nil {
		return err
	}
	rejected := strings.Contains(r.printed, `"code":"`) && strings.Contains(r.printed, `"title":"`)
	if expected := i+1 < len(r.blocks) && r.blocks[i+1].kind == "json"; rejected && !expected {
		return fmt.Errorf("a request was rejected: %s", r.printed)
	}
	return nil
}

// showsOutput reports whether a block is text that directly follows commands, and is more than an illustration.
func (r *reader) showsOutput(i int) bool {
	b := r.blocks[i]
	return b.kind == "text" && i > 0 && r.blocks[i-1].kind == "sh" && b.follows(r.blocks[i-1]) && !slices.Contains(r.varying, b.section)
}

// checkOutput checks a block of text that shows output: the commands before it must have printed it.
func (r *reader) checkOutput(i int) error {
	if b := r.blocks[i]; r.showsOutput(i) && !matchesOutput(b.text, r.printed) {
		return fmt.Errorf("the page shows\n%s\nbut the commands printed\n%s", b.text, r.printed)
	}
	return nil
}

// matchesOutput compares output with what a page shows, in which … stands for any text. Durations may differ.
func matchesOutput(shown, printed string) bool {
	duration := regexp.MustCompile(`\b[0-9.]+m?s\b`)
	pattern := regexp.QuoteMeta(duration.ReplaceAllString(shown, "1s"))
	pattern = strings.NewReplacer("…\n", ".*", "…", ".*").Replace(pattern)
	return regexp.MustCompile(`(?s)^` + pattern + `$`).MatchString(duration.ReplaceAllString(printed, "1s"))
}

// checkReply checks a block that shows the output of the commands before it.
func (r *reader) checkReply(i int) error {
	if b := r.blocks[i]; !equalJSON(b.text, r.printed) {
		return fmt.Errorf("got\n%s\nwant\n%s", r.printed, b.text)
	}
	return nil
}

// checkoutCommands maps the commands for a checkout to what the test runs instead. For commands that take minutes or run this
// test, it checks only that their targets and flags exist. Other commands are errors.
var checkoutCommands = []struct{ command, stead string }{
	{`make demo`, `make -n demo && go run ./e2e/cmd/demo -agent $AGENT -o $RESULT`},
	{`(export PATH=.*)`, `$1`},
	{`make ([a-z0-9-]+)`, `make -n $1`},
	{`go run (\./e2e/[a-z]+)( .*)?`, `go run $1$2 -h`},
}

// runInCheckout runs the commands for a checkout.
func (r *reader) runInCheckout(i int) error {
	b := r.blocks[i]
	for line := range strings.Lines(b.text) {
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		substitute := ""
		for _, c := range checkoutCommands {
			if known := regexp.MustCompile("^" + c.command + "$"); substitute == "" && known.MatchString(line) {
				substitute = known.ReplaceAllString(line,
					strings.NewReplacer("$AGENT", harness.Binary, "$RESULT", r.s.path("demo")).Replace(c.stead))
			}
		}
		if substitute == "" {
			return fmt.Errorf("unknown command %q: add it to checkoutCommands", line)
		}
		cmd := exec.Command("sh", "-ec", substitute)
		cmd.Dir = "../.."
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s, run as %s: %w\n%s", line, substitute, err, out)
		}
	}
	return nil
}

// insertWaits puts commands before the lines of examples that begin with their keys. Their output is discarded.
func insertWaits(t testing.TB, waits map[string]string, blocks []block) {
	t.Helper()
	for start, wait := range waits {
		isUsed := false
		for i, b := range blocks {
			before := regexp.MustCompile("(?m)^" + regexp.QuoteMeta(start))
			if b.kind == "sh" && before.MatchString(b.text) {
				blocks[i].text, isUsed = before.ReplaceAllLiteralString(b.text, "{ "+wait+"\n} > /dev/null 2>&1\n"+start), true
			}
		}
		if !isUsed {
			t.Errorf("no command begins with %q", start)
		}
	}
}

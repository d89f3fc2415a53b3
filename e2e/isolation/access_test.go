package isolation

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestSourcesOfNamespaces(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader("of a\n"))
	}))
	t.Cleanup(web.Close)
	ca := harness.TempDir(t) + "/web.pem"
	harness.WriteFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
	own := harness.TempDir(t)
	n := startNode(t, 0, nil, fmt.Sprintf(`file_root %q {
  namespaces = ["a*"]
  writable   = true
}
file_root "/srv/data" { writable = true }
file_root "/srv/data/a" {
  namespaces = ["a"]
  writable   = true
}
https "127.0.0.1" {
  namespaces = ["a"]
  private    = true
  ca_file    = %q
}
s3 "bucket" {
  namespaces = ["a"]
  endpoint   = %q
  anonymous  = true
}`, own, ca, web.URL))
	harness.WriteFile(t, own+"/file", "of a\n")
	harness.WriteFile(t, n.srv+"/data/a/file", "of a\n")
	check(t, os.Symlink("a", n.srv+"/data/link"))
	const script = `cat "$SHEAF_INPUT_IN/file"`

	for _, source := range []string{"file://" + own, "file:///srv/data/a", web.URL + "/file"} {
		if got := n.run("a", jobFile(t, script, "", inputBlock(source))); got != "of a\n" {
			t.Errorf("%s: got %q, want the file", source, got)
		}
	}
	for _, source := range []string{"file://" + own, web.URL + "/file", "s3://bucket/"} {
		wantError(t, n.Run("-namespace", "b", "job", "plan", jobFile(t, script, "", inputBlock(source))), `for namespace "b"`)
	}
	// A wider root does not offer them either.
	for _, source := range []string{"file:///srv/data/a", "file:///srv/data/link", "file:///srv/data", "file:///srv/data/a/missing"} {
		wantError(t, n.Run("-namespace", "b", "job", "run", jobFile(t, script, "", inputBlock(source))), "other namespaces")
	}
	listing := jobFile(t, script, "", inputBlock("file:///srv/data/a")+`split { glob = "/*" }`)
	wantError(t, n.Run("-namespace", "b", "job", "plan", listing), "other namespaces")

	publish := func(to string) string {
		return jobFile(t, `echo x > "$SHEAF_OUTPUT_O/x"`, "", fmt.Sprintf("output \"o\" { path = \"/o\" }\npublish { to = %q }", to))
	}
	n.run("a", publish("file:///srv/data/a/results"))
	n.run("b", publish("file:///srv/data/results"))
	wantError(t, n.Run("-namespace", "b", "job", "run", publish("file:///srv/data/link/results")), "other namespaces")
	wantError(t, n.Run("-namespace", "b", "job", "plan", publish("file://"+own)), `for namespace "b"`)
}

// newToken returns a token with a policy of its own.
func newToken(t *testing.T, a *harness.Agent, name, rules string) string {
	harness.Command{Env: a.Env(), Stdin: rules}.MustRun(t, "acl", "policy", "apply", name, "-")
	return strings.TrimSpace(a.MustRun("acl", "token", "create", "-name", name, "-policy", name, "-q"))
}

func TestPolicyDeniesExec(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, nil, "")
	token := newToken(t, n.Agent, "team", `namespace "*" { policy = "write" }
namespace "b" {
  policy = "write"
  exec   = "deny"
}`)
	plain, standing := jobFile(t, "true", "", ""), jobFile(t, "true", "", `periodic { cron = "0 0 1 1 *" }`)
	n.MustRun("-token", token, "-namespace", "a", "job", "run", plain)
	n.MustRun("-namespace", "b", "job", "run", standing)
	n.Run("-namespace", "b", "job", "run", "-id", "failed", jobFile(t, "false", "", "retry { attempts = 1 }"))

	dir := harness.TempDir(t)
	container := "task \"t\" {\n driver = %q\n config { image = \"localhost/x\" }\n}\n"
	harness.WriteFile(t, dir+"/apptainer.hcl", fmt.Sprintf("job \"c\" {\n"+container+"}", "apptainer"))
	harness.WriteFile(t, dir+"/containerd.hcl", fmt.Sprintf("job \"c\" {\n"+container+"}", "containerd"))
	harness.WriteFile(t, dir+"/reduce.hcl", fmt.Sprintf("job \"c\" {\n"+container+"output \"o\" { path = \"/o\" }\n"+
		"reduce \"r\" {\n"+container+"output \"p\" { path = \"/p\" }\n}\n}", "containerd", "apptainer"))
	for _, args := range [][]string{
		{"job", "run", plain}, {"job", "plan", plain}, {"job", "run", standing}, {"job", "run", dir + "/apptainer.hcl"},
		{"job", "run", dir + "/reduce.hcl"}, {"standing", "start", "j"}, {"job", "retry", "-failed", "failed"},
	} {
		wantError(t, n.Run(append([]string{"-token", token, "-namespace", "b"}, args...)...), "policies deny driver")
	}
	n.MustRun("-token", token, "-namespace", "b", "job", "run", "-detach", dir+"/containerd.hcl")
}

// TestRegionsAcceptWork: a region decides by the home and the namespace, not by the token, and plan agrees with run.
func TestRegionsAcceptWork(t *testing.T) {
	t.Parallel()
	start := func(name, settings string) *harness.Agent {
		a := harness.NewAgent(t, harness.Config{Name: name, Body: fmt.Sprintf("region = %q\nacl { enabled = true }\n", name) +
			harness.ServerBlock() + harness.ClientBlock(`drivers = ["exec"]`) +
			fmt.Sprintf("federation {\n name = %q\n authoritative = \"eu\"\n%s\n}", name, settings)})
		a.Ports.Federation = harness.FreePort(t)
		a.Start()
		a.Token = strings.TrimSpace(a.MustRun("acl", "bootstrap", "-q"))
		return a
	}
	eu := start("eu", "")
	eu.MustRun("namespace", "apply", "a")
	eu.MustRun("namespace", "apply", "b")
	us := start("us", fmt.Sprintf("join = [%q]\naccept = { eu = [\"a\"], \"*\" = [\"*\"] }", eu.FederationAddress()))
	harness.WaitFor(t, "the regions are connected", func() bool {
		return strings.Contains(us.Run("namespace", "list", "-t", "{{range .}}<{{.name}}>{{end}}").Stdout, "<b>") &&
			eu.Run("region", "list", "-t", "{{range .}}{{.reachable}},{{end}}").Stdout == "true,true,\n"
	})
	const warning = "every region of the federation may run tasks here"
	if !strings.Contains(eu.Log(), warning) || strings.Contains(us.Log(), warning) {
		t.Errorf("got the logs\n%s\n%s\nwant a warning only in the first", eu.Log(), us.Log())
	}

	token := newToken(t, eu, "team", `namespace "*" { policy = "write" }`)
	file := jobFile(t, "echo $SHEAF_NODE_NAME", "", "multiregion {\n region \"eu\" { count = 1 }\n region \"us\" { count = 1 }\n}")
	for namespace, accepted := range map[string]bool{"a": true, "b": false} {
		local := []string{"-token", token, "-namespace", namespace, "job"}
		plan := eu.Run(append(local, "plan", file)...)
		if got := plan.Stdout + plan.Stderr; strings.Contains(got, "gets none") == accepted ||
			strings.Contains(got, "accepts no work of region eu") == accepted {
			t.Errorf("%s: got the plan %s, want us to accept it: %t", namespace, got, accepted)
		}
		eu.MustRun(append(local, "run", "-id", "run-"+namespace, file)...)
		if got := eu.MustRun(append(local, "logs", "run-"+namespace)...); strings.Contains(got, "us\n") != accepted {
			t.Errorf("%s: got the nodes %q, want us among them: %t", namespace, got, accepted)
		}
		result, found := map[bool]string{true: "done", false: "refused"}[accepted], false
		log := harness.ReadFile(t, us.DataDir, "audit/audit.log")
		for line := range strings.Lines(log) {
			found = found || strings.Contains(line, `"object":"run-`+namespace+`"`) && strings.Contains(line, `"from_region":"eu"`) &&
				strings.Contains(line, `"result":"`+result+`"`)
		}
		if !found {
			t.Errorf("%s: got the audit log %s, want the run with the result %s", namespace, log, result)
		}
	}
}

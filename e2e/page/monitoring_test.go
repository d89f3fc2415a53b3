package page

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// monitoringDir holds what operators install.
const monitoringDir = "../../packaging/monitoring"

// TestAlerts: each alert fires when it should and only then, and its link leads to its section.
func TestAlerts(t *testing.T) {
	t.Parallel()
	promtool := exec.Command(harness.Tool(t, "promtool"), "test", "rules", "alerts_test.yml")
	promtool.Dir = monitoringDir
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	cases, manual := read(t, monitoringDir+"/alerts_test.yml"), read(t, "../../docs/monitoring.md")
	alerts := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read(t, monitoringDir+"/alerts.yml"), -1)
	if len(alerts) < 5 {
		t.Fatalf("got %d alerts, want at least 5", len(alerts))
	}
	for _, a := range alerts {
		for name, end := range map[string]string{"fires": `\n`, "does not fire": ` \[\]\n`} {
			if !regexp.MustCompile(`alertname: ` + a[1] + `\n\s+eval_time: .*\n\s+exp_alerts:` + end).MatchString(cases) {
				t.Errorf("alerts_test.yml has no time at which %s %s", a[1], name)
			}
		}
		if !strings.Contains(manual, "\n### "+a[1]+"\n") ||
			!strings.Contains(read(t, monitoringDir+"/alerts.yml"), "/docs/monitoring.md#"+strings.ToLower(a[1])+"\n") {
			t.Errorf("%s has no section in docs/monitoring.md, or no link to it", a[1])
		}
	}
}

// prometheus is a running Prometheus.
type prometheus struct {
	t    *testing.T
	base string
}

// startPrometheus starts Prometheus with the configuration that operators install, but with short intervals, and with the
// agents at these addresses.
func startPrometheus(t *testing.T, caFile string, targets ...string) *prometheus {
	t.Helper()
	dir := t.TempDir()
	list, err := json.Marshal(targets)
	if err != nil {
		t.Fatal(err)
	}
	conf := strings.NewReplacer("scheme: https", "scheme: http", "15s", "200ms").Replace(read(t, monitoringDir+"/prometheus.yml"))
	write(t, dir+"/prometheus.yml", regexp.MustCompile(`targets: .*`).ReplaceAllString(conf, "targets: "+string(list)))
	write(t, dir+"/alerts.yml", read(t, monitoringDir+"/alerts.yml"))
	write(t, dir+"/ca.pem", read(t, caFile))
	write(t, dir+"/token", "none")
	if out, err := exec.Command(harness.Tool(t, "promtool"), "check", "config", dir+"/prometheus.yml").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	harness.StartDaemon(t,
		exec.Command(harness.Tool(t, "prometheus"), "--config.file="+dir+"/prometheus.yml", "--storage.tsdb.path="+dir+"/data",
			"--web.listen-address="+address, "--log.level=warn"))
	p := &prometheus{t, "http://" + address}
	harness.WaitFor(t, "Prometheus is ready", func() bool {
		resp, err := http.Get(p.base + "/-/ready")
		if err == nil {
			resp.Body.Close()
		}
		return err == nil && resp.StatusCode == http.StatusOK
	})
	return p
}

// get reads the data of a response.
func (p *prometheus) get(path string, data any) {
	p.t.Helper()
	resp, err := http.Get(p.base + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	reply := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	if err != nil || reply.Status != "success" {
		p.t.Fatalf("%s: %v %s", path, err, b)
	}
}

// metricNames finds the names of metrics in an expression.
var metricNames = regexp.MustCompile(`\b(sheaf|process)_[a-zA-Z0-9_]+\b`)

// TestMonitoring: Prometheus knows every metric of the dashboard, the alerts and the manual from real agents. Each
// expression of the dashboard returns data, and each alert can be evaluated.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	keys := t.TempDir()
	harness.Command{}.MustRun(t, "tls", "init", "-dir", keys)
	newRegion := func(name, body string) *harness.Agent {
		harness.Command{}.MustRun(t, "tls", "cert", "-dir", keys, "-server", "-region", name, "-name", name)
		a := harness.NewAgent(t, harness.Config{Name: name, Body: harness.ServerBlock() + body + fmt.Sprintf(`
region = %[1]q
tls {
  ca   = "%[2]s/ca.pem"
  cert = "%[2]s/%[1]s-server-%[1]s.pem"
  key  = "%[2]s/%[1]s-server-%[1]s-key.pem"
  http = false
}`, name, keys)})
		a.Ports.Federation = harness.FreePort(t)
		return a
	}
	eu := newRegion("eu", "federation {\n name = \"eu\"\n}\n"+harness.ClientBlock(jobtest.ExecOnly))
	us := newRegion("us", fmt.Sprintf("federation {\n name = \"us\"\n authoritative = \"eu\"\n join = [%q]\n}\n", eu.FederationAddress()))
	// Prometheus starts first, since it takes 5 s to discover its targets.
	p := startPrometheus(t, keys+"/ca.pem", strings.TrimPrefix(eu.Address, "http://"), strings.TrimPrefix(us.Address, "http://"))
	eu.Start()
	us.Start()
	eu.MustRun("job", "run", "-q", "-exec", "-name", "j", "--", "true")
	harness.Command{Env: eu.Env(), Stdin: "pool \"p\" {\n max = 1\n node {\n cores = 1\n memory = \"1GiB\"\n }\n}\n"}.
		MustRun(t, "pool", "apply", "-")

	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(read(t, monitoringDir+"/dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	used := metricNames.FindAllString(read(t, "../../docs/monitoring.md"), -1)
	expressions := 0
	for _, panel := range dashboard.Panels {
		for _, x := range panel.Targets {
			expressions++
			expr := strings.NewReplacer("$__rate_interval", "10s", "$cluster", "global").Replace(x.Expr)
			used = append(used, metricNames.FindAllString(expr, -1)...)
			harness.WaitFor(t, fmt.Sprintf("panel %q has data for %s", panel.Title, expr), func() bool {
				var data struct{ Result []any }
				p.get("/api/v1/query?query="+url.QueryEscape(expr), &data)
				return len(data.Result) > 0
			})
		}
	}
	if expressions < 20 {
		t.Errorf("got %d expressions in the dashboard, want at least 20", expressions)
	}

	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Query, Health, LastError string }
		}
	}
	harness.WaitFor(t, "all alerts were evaluated", func() bool {
		p.get("/api/v1/rules", &rules)
		return !strings.Contains(fmt.Sprint(rules), "unknown")
	})
	for _, r := range rules.Groups[0].Rules {
		if r.Health != "ok" {
			t.Errorf("%s: %s", r.Name, r.LastError)
		}
		used = append(used, metricNames.FindAllString(r.Query, -1)...)
	}
	var known []string
	p.get("/api/v1/label/__name__/values", &known)
	for _, name := range used {
		if strings.HasSuffix(name, "_") { // the beginning of several names, as in sheaf_raft_…
			continue
		}
		if !slices.Contains(known, name) && !slices.Contains(known, name+"_bucket") {
			t.Errorf("no agent has a metric %s", name)
		}
	}

	check := exec.Command(harness.Tool(t, "promtool"), "check", "metrics")
	resp, err := http.Get(eu.Address + "/v1/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	check.Stdin = resp.Body
	out, _ := check.CombinedOutput() // fails for the names that libraries chose
	for line := range strings.Lines(string(out)) {
		if !strings.HasPrefix(line, "sheaf_raft_") && !strings.HasPrefix(line, "sheaf_memberlist_") {
			t.Error(line)
		}
	}
}

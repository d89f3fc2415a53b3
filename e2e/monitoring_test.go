package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// monitoringDir holds what operators install.
const monitoringDir = "../packaging/monitoring"

// tool returns the path of a program that e2e/install-packages provides.
func tool(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs("../bin/tools/" + name)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("%v: run e2e/install-packages", err)
	}
	return path
}

// TestAlerts: each alert fires when it should and only then, and its link leads to its section.
func TestAlerts(t *testing.T) {
	promtool := exec.Command(tool(t, "promtool"), "test", "rules", "alerts_test.yml")
	promtool.Dir = monitoringDir
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	cases, manual := read(t, monitoringDir+"/alerts_test.yml"), read(t, "../docs/monitoring.md")
	alerts := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read(t, monitoringDir+"/alerts.yml"), -1)
	if len(alerts) < 5 {
		t.Fatalf("found only %d alerts", len(alerts))
	}
	for _, a := range alerts {
		for what, end := range map[string]string{"fires": `\n`, "does not fire": ` \[\]\n`} {
			if !regexp.MustCompile(`alertname: ` + a[1] + `\n\s+eval_time: .*\n\s+exp_alerts:` + end).MatchString(cases) {
				t.Errorf("alerts_test.yml has no time at which %s %s", a[1], what)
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
func startPrometheus(t *testing.T, authority string, targets ...string) *prometheus {
	t.Helper()
	dir := t.TempDir()
	list, err := json.Marshal(targets)
	if err != nil {
		t.Fatal(err)
	}
	conf := strings.NewReplacer("scheme: https", "scheme: http", "15s", "200ms").Replace(read(t, monitoringDir+"/prometheus.yml"))
	write(t, dir+"/prometheus.yml", regexp.MustCompile(`targets: .*`).ReplaceAllString(conf, "targets: "+string(list)))
	write(t, dir+"/alerts.yml", read(t, monitoringDir+"/alerts.yml"))
	write(t, dir+"/ca.pem", read(t, authority))
	write(t, dir+"/token", "none")
	if out, err := exec.Command(tool(t, "promtool"), "check", "config", dir+"/prometheus.yml").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	at := "127.0.0.1:" + freePort(t)
	said := &lockedBuffer{}
	cmd := exec.Command(tool(t, "prometheus"), "--config.file="+dir+"/prometheus.yml", "--storage.tsdb.path="+dir+"/data",
		"--web.listen-address="+at, "--log.level=warn")
	cmd.Stderr = said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("Prometheus says\n%s", said)
		}
	})
	p := &prometheus{t, "http://" + at}
	await(t, "Prometheus is ready", func() bool {
		resp, err := http.Get(p.base + "/-/ready")
		if err == nil {
			resp.Body.Close()
		}
		return err == nil && resp.StatusCode == http.StatusOK
	})
	return p
}

// get reads the data of an answer.
func (p *prometheus) get(path string, data any) {
	p.t.Helper()
	resp, err := http.Get(p.base + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	if err != nil || answer.Status != "success" {
		p.t.Fatalf("%s: %v %s", path, err, b)
	}
}

// metricNames finds the names of metrics in an expression.
var metricNames = regexp.MustCompile(`\b(sheaf|process)_[a-zA-Z0-9_]+\b`)

// TestMonitoring: Prometheus knows every metric of the dashboard, the alerts and the manual from real agents. Each
// expression of the dashboard returns data, and each alert can be evaluated.
func TestMonitoring(t *testing.T) {
	keys := t.TempDir()
	tls := func(args ...string) {
		cmd := exec.Command(binary, append([]string{"tls"}, args...)...)
		cmd.Dir = keys
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	tls("init")
	ports := map[string]string{"eu": freePort(t), "us": freePort(t)}
	// first, since it looks at targets after 5 s
	p := startPrometheus(t, keys+"/ca.pem", "127.0.0.1:"+ports["eu"], "127.0.0.1:"+ports["us"])
	home := freePort(t)
	region := func(name, federation, more string) *agent {
		tls("cert", "-server", "-region", name, "-name", name)
		dir := filepath.Join(keys, "data-"+name)
		return startDaemonIn(t, dir, fmt.Sprintf(`
name   = %[1]q
region = %[1]q
ports {
  http       = %[2]s
  rpc        = %[3]s
  gossip     = %[4]s
  federation = %[5]s
}
tls {
  ca   = "%[6]s/ca.pem"
  cert = "%[6]s/%[1]s-server-%[1]s.pem"
  key  = "%[6]s/%[1]s-server-%[1]s-key.pem"
  http = false
}
server {
  enabled = true
}
%[7]s`, name, ports[name], freePort(t), freePort(t), federation, keys, more))
	}
	eu := region("eu", home, "federation {\n name = \"eu\"\n}\nclient {\n enabled = true\n drivers = [\"exec\"]\n}\n")
	region("us", freePort(t), "federation {\n name = \"us\"\n authoritative = \"eu\"\n join = [\"127.0.0.1:"+home+"\"]\n}\n")
	eu.ok("job", "run", "-q", "-exec", "-name", "j", "--", "true")

	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(read(t, monitoringDir+"/dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	used := metricNames.FindAllString(read(t, "../docs/monitoring.md"), -1)
	expressions := 0
	for _, panel := range dashboard.Panels {
		for _, x := range panel.Targets {
			expressions++
			expr := strings.NewReplacer("$__rate_interval", "10s", "$cluster", "global").Replace(x.Expr)
			used = append(used, metricNames.FindAllString(expr, -1)...)
			await(t, fmt.Sprintf("panel %q has data for %s", panel.Title, expr), func() bool {
				var data struct{ Result []any }
				p.get("/api/v1/query?query="+url.QueryEscape(expr), &data)
				return len(data.Result) > 0
			})
		}
	}
	if expressions < 20 {
		t.Errorf("the dashboard has only %d expressions", expressions)
	}

	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Query, Health, LastError string }
		}
	}
	await(t, "all alerts were evaluated", func() bool {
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

	check := exec.Command(tool(t, "promtool"), "check", "metrics")
	resp, err := http.Get(eu.address + "/v1/metrics")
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

package httpapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/drivers/builtin"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/jobspec"
)

// TestMain lets the test binary also run as a driver plugin, and checks that the tests leave nothing running.
func TestMain(m *testing.M) {
	if jobspec.IsChild(os.Args) {
		os.Exit(jobspec.ChildMain(os.Args, os.Stdin, os.Stdout))
	}
	if handled, code := builtin.PluginMain(os.Args[1:]); handled {
		os.Exit(code)
	}
	// memberlist's last probe over TCP outlives Shutdown.
	leaktest.Main(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// testAgent is the API of a dev agent.
type testAgent struct {
	t      testing.TB
	base   string
	http   *http.Client
	region string // if set, base is an agent of another region, which forwards requests to this one
}

// url returns the URL of an endpoint.
func (s *testAgent) url(path string) string {
	if s.region == "" {
		return s.base + path
	}
	return s.base + "/v1/region/" + s.region + strings.TrimPrefix(path, "/v1")
}

func startAgent(t testing.TB, edits ...func(*agent.Config)) *testAgent {
	t.Helper()
	conf := agent.DevConfig("", agent.Ports{})
	for _, edit := range edits {
		edit(&conf)
	}
	a, err := agent.New(conf,
		agent.Options{Version: "test", Dev: true, Open: conf.Federation != nil, Clients: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	transport := &http.Transport{}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		stop()
		if err := <-done; err != nil {
			t.Errorf("got %v from Run, want no error", err)
		}
	})
	select {
	case <-a.Ready():
	case err := <-done:
		done <- err
		t.Fatalf("the agent exited before it was ready: %v", err)
	}
	return &testAgent{t: t, base: a.HTTPAddress(), http: &http.Client{Transport: transport}}
}

// call sends a request, with the body as JSON.
func (s *testAgent) call(method, path, body string) (int, http.Header, string) {
	s.t.Helper()
	var rd io.Reader
	if body != "" {
		rd = strings.NewReader(body)
	}
	req, err := http.NewRequest(method, s.url(path), rd)
	if err != nil {
		s.t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(b)
}

func mockJob(name string, count int) string {
	return fmt.Sprintf(`{"name":%q,"count":%d,"task":{"name":"t","driver":"mock"}}`, name, count)
}

// runMockJob submits a mock job and waits until it ends.
func (s *testAgent) runMockJob(id string, count int) {
	s.t.Helper()
	s.runJob(id, mockJob("noop", count))
}

// runJob submits a job and waits with blocking reads until it has succeeded.
func (s *testAgent) runJob(id, job string) {
	s.t.Helper()
	if code, _, body := s.call("PUT", "/v1/jobs", fmt.Sprintf(`{"id":%q,"job":%s}`, id, job)); code != 200 {
		s.t.Fatalf("submit: got %d %s, want 200", code, body)
	}
	for index := "0"; ; {
		code, h, body := s.call("GET", "/v1/job/"+id+"?wait=2m&index="+index, "")
		if code != 200 {
			s.t.Fatalf("read: got %d %s, want 200", code, body)
		}
		if strings.Contains(body, `"status":"succeeded"`) {
			return
		}
		if h.Get("X-Sheaf-Index") == index {
			s.t.Fatalf("got %s, want the run to succeed", body)
		}
		index = h.Get("X-Sheaf-Index")
	}
}

// TestEndpoints calls every endpoint of a real agent, also with requests that it must reject.
func TestEndpoints(t *testing.T) { startAgent(t).testEndpoints(t) }

// TestEndpointsAcrossRegions is TestEndpoints through an agent of another region.
func TestEndpointsAcrossRegions(t *testing.T) { viaOtherRegion(t).testEndpoints(t) }

func (s *testAgent) testEndpoints(t *testing.T) {
	s.runMockJob("first", 3)
	s.runMockJob("second", 1)
	deep := `{"job":` + strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000) + "}"
	for _, c := range []struct {
		method, path, body string
		status             int
		wantBody           string // part of the body
	}{
		{"GET", "/v1/jobs", "", 200, `"id":"first"`},
		{"GET", "/v1/jobs?prefix=sec", "", 200, `[{"id":"second"`},
		{"GET", "/v1/jobs?reverse=true&per_page=1", "", 200, `[{"id":"second"`},
		{"GET", "/v1/jobs?filter=partitions.total%20%3D%3D%203", "", 200, `[{"id":"first"`},
		{"GET", "/v1/job/first", "", 200, `"driver":"mock"`},
		{"GET", "/v1/job/noop", "", 200, `"id":"second"`},
		{"GET", "/v1/job/first/summary", "", 200, `"succeeded":3`},
		{"GET", "/v1/job/first/partitions?per_page=1&partitions=1-2", "", 200, `[{"index":1,`},
		{"GET", "/v1/job/first/partitions?state=failed", "", 200, `[]`},
		{"GET", "/v1/job/first/grid", "", 200, "333"},
		{"GET", "/v1/job/first/errors", "", 200, `"groups":[]`},
		{"GET", "/v1/job/first/explain?partition=2", "", 200, "was committed"},
		{"GET", "/v1/job/first/results", "", 200, ""},
		{"GET", "/v1/job/first/records?partitions=1", "", 200, `{"partition":1,"attempt":1,"exit_code":0}`},
		{"GET", "/v1/job/first/logs?partition=0", "", 200, ""},
		{"GET", "/v1/partition/first/0", "", 200, `"state":"succeeded"`},
		{"POST", "/v1/job/first/stop", "{}", 200, `"status":"succeeded"`},
		{"POST", "/v1/jobs/plan", mockJob("x", 1), 200, `"eligible_nodes":1`},
		{"POST", "/v1/jobs/parse", `{"hcl":"job \"x\" {\n task \"t\" {\n driver = \"mock\"\n }\n}"}`, 200, `"name":"x"`},
		{"POST", "/v1/inputs/preview", `{"job":` + mockJob("x", 2) + `}`, 200, `"total":{"partitions":2`},
		{"GET", "/v1/nodes", "", 200, `"status":"ready"`},
		{"GET", "/v1/node/dev", "", 200, `"name":"dev"`},
		{"GET", "/v1/regions", "", 200, `["`},
		{"GET", "/v1/regions/status", "", 200, `"leader":true`},
		{"GET", "/v1/agent/state", "", 200, `"digest":"`},
		{"GET", "/v1/agent/self", "", 200, `"version":"test"`},
		{"GET", "/v1/agent/members", "", 200, `"leader":true`},
		{"GET", "/v1/agent/health", "", 200, `"ready":true`},
		{"GET", "/v1/status/leader", "", 200, `"127.0.0.1:`},
		{"GET", "/v1/status/peers", "", 200, `["127.0.0.1:`},
		{"GET", "/livez", "", 200, "ok"},
		{"GET", "/readyz", "", 200, "ok"},

		{"GET", "/v1/jobs?index=-1", "", 400, `"field":"index","limit":"18446744073709551615"`},
		{"GET", "/v1/jobs?index=18446744073709551616", "", 400, `"field":"index"`},
		{"GET", "/v1/jobs?wait=999h", "", 400, `"field":"wait","limit":"10m0s"`},
		{"GET", "/v1/jobs?next_token=forged", "", 400, `"field":"next_token"`},
		{"GET", "/v1/job/first/partitions?next_token=azphYmM", "", 400, `"field":"next_token"`},
		{"GET", "/v1/jobs?per_page=-1", "", 400, `"field":"per_page"`},
		{"GET", "/v1/jobs?per_page=1000000", "", 400, `"field":"per_page"`},
		{"GET", "/v1/jobs?perpage=1", "", 400, `it takes: index, wait, stale, per_page`},
		{"GET", "/v1/metrics?x=1", "", 400, `"field":"x"`},
		{"GET", "/v1/nodes?namespace=other", "", 200, `"name":"dev"`},
		{"GET", "/v1/jobs?filter=nope", "", 400, `"field":"filter"`},
		{"GET", "/v1/job/first/partitions?state=x", "", 400, `"field":"state"`},
		{"GET", "/v1/job/first/partitions?partitions=3", "", 404, `"limit":"3 partitions, from 0"`},
		{"GET", "/v1/job/first/logs?partition=x", "", 404, `"field":"partition"`},
		{"GET", "/v1/job/first/logs?partition=0&offset=-1", "", 400, `"field":"offset"`},
		{"GET", "/v1/job/first/file?partition=0&output=o&path=../../etc/passwd", "", 400, "is not clean"},
		{"GET", "/v1/job/first/files?file=0/x/o/a", "", 400, "PARTITION/ATTEMPT/OUTPUT/PATH"},
		{"GET", "/v1/partition/first/-1", "", 404, `"field":"partition"`},
		{"GET", "/v1/job/nope", "", 404, `"code":"not_found"`},
		{"GET", "/v1/node/nope", "", 404, `"field":"node"`},
		{"GET", "/v1/nope", "", 404, "openapi.json"},
		{"POST", "/v1/jobs", "{}", 405, `"limit":"GET, PUT"`},
		{"DELETE", "/v1/nodes", "", 405, `"limit":"GET"`},
		{"PUT", "/v1/jobs", `{"job":{},"x":1}`, 400, `"detail":"key \"x\" is unknown","field":"x"`},
		{"PUT", "/v1/jobs", `{"name":"x","task":{}}`, 400, `must be inside {\"job\": …}`},
		{"POST", "/v1/inputs/preview", `{"name":"x","task":{}}`, 400, `must be inside {\"job\": …}`},
		{"PUT", "/v1/jobs", `{"job":{},"hold":1}`, 400, `"field":"hold"`},
		{"PUT", "/v1/jobs", `{"id":"a","id":"b","job":{}}`, 400, `"field":"id"`},
		{"PUT", "/v1/jobs", `{"job":{"name":"x","name":"y"}}`, 400, `"field":"name"`},
		{"PUT", "/v1/jobs", `{"job":{"name":"x","nam":"y"}}`, 400, `nam`},
		{"PUT", "/v1/jobs", "{\"id\":\"\xff\"}", 400, "UTF-8"},
		{"PUT", "/v1/jobs", `{`, 400, "malformed JSON"},
		{"PUT", "/v1/jobs", `{"job":null}`, 400, `"field":"job"`},
		{"PUT", "/v1/jobs", deep, 400, `"limit":"64"`},
		{"PUT", "/v1/jobs", `{"id":"../../x","job":` + mockJob("x", 1) + `}`, 400, `"field":"id"`},
		{"PUT", "/v1/jobs", `{"id":"first","job":` + mockJob("other", 1) + `}`, 409, `"code":"conflict"`},
		{"PUT", "/v1/jobs", `{"id":"x","job":` + mockJob("x", 1_000_000_000) + `}`, 400, `10,000,000`},
		{"POST", "/v1/jobs/plan", `null`, 400, `"field":"job"`},
		{"POST", "/v1/jobs/plan", strings.Replace(mockJob("x", 1), `"mock"`, `"nope"`, 1), 400,
			"known: apptainer, containerd, exec, mock, wasm"},
		{"POST", "/v1/jobs/parse", `{"hcl":"job \"x\" {"}`, 400, "jobspec:1:9"},
		{"POST", "/v1/job/first/retry", `{}`, 400, "set exactly one"},
		{"POST", "/v1/job/first/retry", `{"failed":true}`, 409, `"code":"conflict"`},
		{"DELETE", "/v1/job/second", "", 204, ""},
		{"DELETE", "/v1/job/second", "", 404, ""},
	} {
		status, header, body := s.call(c.method, c.path, c.body)
		if status != c.status || !strings.Contains(body, c.wantBody) {
			t.Errorf("%s %s %.80s: %d, want %d\n got: %.300s\nwant: %s", c.method, c.path, c.body, status, c.status, body, c.wantBody)
		}
		if status >= 400 && header.Get("Content-Type") != "application/problem+json" {
			t.Errorf("%s %s: got Content-Type %q, want a problem", c.method, c.path, header.Get("Content-Type"))
		}
	}
	t.Run("pages", s.testPages)
	t.Run("bodies", s.testBodyLimits)
	t.Run("blocking", s.testBlockingReads)
	t.Run("openapi", s.testOpenAPI)
	t.Run("metrics", s.testMetrics)
}

// testPages: the pages of a list add up to the whole list.
func (s *testAgent) testPages(t *testing.T) {
	got, token := []int{}, ""
	for range 4 {
		_, h, body := s.call("GET", "/v1/job/first/partitions?per_page=2&next_token="+token, "")
		var page []struct{ Index int }
		if err := json.Unmarshal([]byte(body), &page); err != nil {
			t.Fatal(err)
		}
		for _, p := range page {
			got = append(got, p.Index)
		}
		if token = h.Get("X-Sheaf-NextToken"); token == "" {
			break
		}
	}
	if fmt.Sprint(got) != "[0 1 2]" {
		t.Errorf("got %v, want [0 1 2]", got)
	}
}

// zeros is an endless body that counts the bytes read.
type zeros struct{ read int }

func (z *zeros) Read(p []byte) (int, error) {
	clear(p)
	z.read += len(p)
	return len(p), nil
}

// testBodyLimits: an endless body is rejected early, and one that is not JSON before it is read.
func (s *testAgent) testBodyLimits(t *testing.T) {
	for _, path := range []string{"PUT /v1/jobs", "POST /v1/inputs/preview", "POST /v1/jobs/parse"} {
		method, path, _ := strings.Cut(path, " ")
		z := &zeros{}
		req, err := http.NewRequest(method, s.url(path), io.LimitReader(z, 1<<30))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		resp, err := s.http.Do(req)
		if err != nil {
			continue // the connection closed during the transfer: also rejected
		}
		b, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != http.StatusRequestEntityTooLarge || !bytes.Contains(b, []byte(`"limit":"`)) {
			t.Errorf("%s %s: got %d %s, want 413 with a limit", method, path, resp.StatusCode, b)
		}
		if z.read > 256<<20 {
			t.Errorf("%s %s: got %d bytes read, want at most 256 MiB", method, path, z.read)
		}
	}
}

// testBlockingReads: a read waits for a change to its subject, but not forever.
func (s *testAgent) testBlockingReads(t *testing.T) {
	_, h, _ := s.call("GET", "/v1/jobs", "")
	woken := make(chan string)
	go func() {
		_, _, body := s.call("GET", "/v1/jobs?wait=2m&index="+h.Get("X-Sheaf-Index"), "")
		woken <- body
	}()
	s.runMockJob("third", 1)
	if body := <-woken; !strings.Contains(body, `"third"`) {
		t.Errorf("blocking read: got %s, want the new run", body)
	}
	_, h, _ = s.call("GET", "/v1/job/third", "")
	index := h.Get("X-Sheaf-Index")
	if _, h, _ = s.call("GET", "/v1/job/third?wait="+(10*time.Millisecond).String()+"&index="+index, ""); h.Get("X-Sheaf-Index") != index {
		t.Errorf("index of a finished run: was %s, got %s, want no change", index, h.Get("X-Sheaf-Index"))
	}
}

// testOpenAPI: the document lists every endpoint called above.
func (s *testAgent) testOpenAPI(t *testing.T) {
	_, h, body := s.call("GET", "/v1/openapi.json", "")
	var doc struct {
		Paths map[string]map[string]json.RawMessage
	}
	if err := json.Unmarshal([]byte(body), &doc); err != nil || h.Get("Content-Type") != "application/json" {
		t.Fatalf("got %v, %s, want a JSON document", err, h.Get("Content-Type"))
	}
	for _, want := range []string{"GET /v1/jobs", "PUT /v1/jobs", "DELETE /v1/job/{job}", "GET /v1/job/{job}/logs",
		"POST /v1/inputs/preview", "GET /v1/metrics"} {
		method, path, _ := strings.Cut(want, " ")
		if _, ok := doc.Paths[path][strings.ToLower(method)]; !ok {
			t.Errorf("%s is not described", want)
		}
	}
}

// testMetrics: there are metrics of runs and partitions, but none is labelled by run or partition.
func (s *testAgent) testMetrics(t *testing.T) {
	_, _, body := s.call("GET", "/v1/metrics", "")
	for _, want := range []string{
		`sheaf_runs{status="succeeded"} 2`, `sheaf_partitions{state="succeeded"} 4`, `sheaf_server_results_total{outcome="committed"}`,
		"sheaf_server_leader 1", "sheaf_partitions_per_second",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("got no metric %s, want it", want)
		}
	}
	for _, never := range []string{`partition="`, `run="`, `"first"`} {
		if strings.Contains(body, never) {
			t.Errorf("got %s in the metrics, want no such label", never)
		}
	}
}

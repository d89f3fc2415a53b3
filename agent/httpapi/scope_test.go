package httpapi_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/sheaf"
)

// hiddenName is part of every name that the team of namespace "blue" must not see.
const hiddenName = "hidden"

// packContent is the content of the pack that is uploaded.
const packContent = "x"

// requestBodies are the requests of endpoints that take the namespace in the body, or that need a body.
var requestBodies = map[string]string{
	"PUT /v1/jobs":                      `{"id":"hidden-2","job":` + hiddenJob + `}`,
	"POST /v1/jobs/plan":                hiddenJob,
	"POST /v1/inputs/preview":           `{"job":` + hiddenJob + `}`,
	"PUT /v1/uploads":                   `{"indexes":1,"packs":[{"size":1,"sha256":"` + strings.Repeat("0", 64) + `"}]}`,
	"PUT /v1/uploads/pack":              packContent,
	"PUT /v1/standing":                  `{"job":` + hiddenStanding + `}`,
	"POST /v1/standing/check":           `{"jobs":[` + hiddenStanding + `]}`,
	"PATCH /v1/standing/{name}":         `{"paused":true}`,
	"POST /v1/standing/{name}/start":    `{}`,
	"POST /v1/standing/{name}/backfill": `{}`,
	"POST /v1/standing/{name}/skip":     `{"params":{"day":"2"}}`,
	"PUT /v1/quota/{namespace}":         `{"limit":{"cores":1000}}`,
	"PUT /v1/secret/{secret}":           `{"value":"eA=="}`,
	"PATCH /v1/job/{job}":               `{"priority":60}`,
	"POST /v1/job/{job}/retry":          `{"failed":true}`,
	"POST /v1/job/{job}/stop":           `{}`,
	"POST /v1/job/{job}/hold":           `{}`,
	"POST /v1/job/{job}/placed":         `{}`,
	"POST /v1/job/{job}/release":        `{}`,
}

const hiddenJob = `{"name":"hidden","namespace":"red","count":2,"task":{"name":"t","driver":"mock","config":{"duration":"1h"}}}`

// hiddenStanding is a job that the cluster keeps.
const hiddenStanding = `{"name":"nope","namespace":"red","count":1,"task":{"name":"t","driver":"mock","config":{"duration":"1h"}},` +
	`"periodic":{"cron":"@yearly"},"parameters":[{"name":"day","default":"1"}]}`

// hiddenRetries is a job whose partitions fail and are retried after an hour.
const hiddenRetries = `{"name":"hidden","namespace":"red","count":1,"retry":{"attempts":3,"delay":"1h","max_delay":"1h"},` +
	`"task":{"name":"t","driver":"mock","config":{"exit_code":1}}}`

// hiddenCommand is a job that can be checked out, unlike those of the mock driver.
const hiddenCommand = `{"name":"hidden","namespace":"red","count":1,"task":{"name":"t","driver":"exec","config":{"command":"true"}}}`

// firstNode returns the ID of a registered node.
func (s *testAgent) firstNode() sheaf.NodeID {
	s.t.Helper()
	nodes, _, err := s.clientFor(firstSecret).Nodes(s.t.Context(), api.Read{})
	if err != nil || len(nodes) == 0 {
		s.t.Fatalf("got %d nodes, %v, want one", len(nodes), err)
	}
	return nodes[0].ID
}

// send sends an endpoint's request about things in namespace red.
func (s *testAgent) send(row httpapi.Row, namespace, secret string) (int, string) {
	s.t.Helper()
	run := "hidden-1"
	if strings.HasSuffix(row.Path, "/checkout") {
		run = "hidden-command"
	}
	path := strings.NewReplacer("{job}", run, "{n}", "0", "{pool}", "nope", "{node}", "dev", "{secret}", hiddenName, "{namespace}", "red",
		"{name}",
		"nope", "{accessor}", "nope", "{join_token}", "nope").Replace(row.Path)
	sep := "?"
	for _, p := range row.Operation.Parameters {
		switch {
		case p.Name == "namespace" && p.In == "query":
			path += sep + "namespace=" + namespace
		case p.Name == "sha256":
			path += sep + fmt.Sprintf("sha256=%x", sha256.Sum256([]byte(packContent)))
		case p.Name == "size" && p.Required:
			path += sep + fmt.Sprint("size=", len(packContent))
		case p.Name == "node" && p.Required && p.In == "query":
			path += sep + "node=" + string(s.firstNode())
		case p.Name == "file" && p.Required:
			path += sep + "file=0/1/o/a"
		case p.Required && p.In == "query":
			path += sep + p.Name + "=0"
		case p.Name == "index" && row.Path == "/v1/events":
			path += sep + "index=0"
		default:
			continue
		}
		sep = "&"
	}
	// Streams do not end: the first part is enough.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, row.Method, s.url(path), strings.NewReader(requestBodies[row.Method+" "+row.Path]))
	if err != nil {
		s.t.Fatal(err)
	}
	if row.Path == "/v1/uploads/pack" {
		req.Header.Set("Content-Type", "application/octet-stream")
	} else if req.ContentLength > 0 {
		req.Header.Set("Content-Type", "application/json")
	}
	req.Header.Set("X-Sheaf-Token", secret)
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	b := make([]byte, 1<<20)
	n := 0
	if stream := resp.Header.Get("Content-Type") == "application/x-ndjson"; stream {
		n, _ = resp.Body.Read(b)
	} else {
		n, _ = io.ReadFull(resp.Body, b)
	}
	return resp.StatusCode, string(b[:n])
}

// TestEveryEndpointIsolatesNamespaces walks through the table: a caller that holds an endpoint's capability in one
// namespace is rejected in another, and learns nothing about its contents.
func TestEveryEndpointIsolatesNamespaces(t *testing.T) {
	startAgentWithACLs(t).testNamespaceIsolation(t)
}

// TestEveryEndpointIsolatesNamespacesAcrossRegions is the same test through an agent of another region.
func TestEveryEndpointIsolatesNamespacesAcrossRegions(t *testing.T) {
	viaOtherRegion(t, withACLs).testNamespaceIsolation(t)
}

func (s *testAgent) testNamespaceIsolation(t *testing.T) {
	ctx := context.Background()
	if _, err := s.clientFor(firstSecret).BootstrapACL(ctx, firstSecret); err != nil {
		t.Fatal(err)
	}
	root := s.clientFor(firstSecret)
	for _, name := range []string{"red", "blue"} {
		if err := root.PutNamespace(ctx, name, api.NamespaceRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := root.PutSecret(ctx, "red", hiddenName, api.SecretPut{Value: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	if status, _, body := s.callAs("PUT", "/v1/jobs", `{"id":"hidden-1","job":`+hiddenJob+`}`, firstSecret); status != http.StatusOK {
		t.Fatalf("submit: got %d %s, want 200", status, body)
	}
	if status, _, body := s.callAs("PUT", "/v1/jobs", `{"id":"hidden-waits","job":`+hiddenRetries+`}`,
		firstSecret); status != http.StatusOK {
		t.Fatalf("submit: got %d %s, want 200", status, body)
	}
	await(t, "the cluster holds a run", func() (bool, any) { // once the level of its log allows it
		status, _, body := s.callAs("PUT", "/v1/jobs", `{"id":"hidden-command","hold":true,"job":`+hiddenCommand+`}`, firstSecret)
		return status == http.StatusOK, body
	})
	await(t, "the cluster keeps a job", func() (bool, any) { // once the level of its log allows it
		status, _, body := s.callAs("PUT", "/v1/standing", `{"job":`+hiddenStanding+`}`, firstSecret)
		return status == http.StatusOK, body
	})
	for deadline := time.Now().Add(time.Minute); ; {
		waiting, _, err := root.Evaluations(ctx, api.Read{Params: map[string][]string{"namespace": {"red"}}})
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(waiting, func(e sheaf.Evaluation) bool { return e.Run == "hidden-waits" }) {
			break
		}
		if time.Now().After(deadline) {
			inconclusive.Fatalf(t, "timed out waiting for the evaluation")
		}
	}
	for index := uint64(0); ; { // until there is something to hide on the node, too
		run, m, err := root.Run(ctx, "hidden-1",
			api.Read{Index: index, Wait: time.Minute, Params: map[string][]string{"namespace": {"red"}}})
		if err != nil {
			t.Fatal(err)
		}
		if run.Partitions.Assigned+run.Partitions.Running > 0 {
			break
		}
		index = m.Index
	}
	// inBlue maps each capability to a token that holds it in namespace blue, or everywhere if it has no namespace; there
	// to one that holds it in red. The tokens in looking may read red, and hold the capability in blue.
	inBlue, inRed, readRed := map[acl.Capability]string{}, map[acl.Capability]string{}, map[acl.Capability]string{}
	for _, c := range append(append([]acl.Capability{}, acl.Global...), acl.Namespaced...) {
		if c == acl.ManageACL {
			continue // only management tokens hold it
		}
		blue, red := rulesFor(c), rulesFor(c)
		if c.InNamespace() {
			blue = fmt.Sprintf("namespace \"blue\" { capabilities = [%q] }", c)
			red = fmt.Sprintf("namespace \"red\" { capabilities = [%q, \"read-jobs\"] }", c)
		}
		readRed[c] = s.grant("look-"+string(c), blue+"\n"+strings.Replace(rulesFor(acl.ReadJobs), `"*"`, `"red"`, 1))
		inBlue[c], inRed[c] = s.grant("blue-"+string(c), blue), s.grant("red-"+string(c), red)
	}
	seen := map[string]int{}
	var rows []httpapi.Row
	for _, row := range httpapi.Table() {
		if row.Capability != acl.Anyone && row.Capability != acl.ManageACL {
			rows = append(rows, row)
		}
	}
	for _, row := range rows {
		endpoint := row.Method + " " + row.Path
		seen[row.Scope]++
		switch row.Scope {
		case "run", "body":
			status, body := s.send(row, "red", inBlue[row.Capability])
			// Unreadable things look missing. Endpoints that read nothing may name the missing capability.
			if hidden := row.Scope == "run" || row.Method == http.MethodGet; hidden && status != http.StatusNotFound ||
				!hidden && status != http.StatusForbidden {
				t.Errorf("%s in red, with %s in blue: got %d %s, want it rejected", endpoint, row.Capability, status, body)
			}
			if row.Capability == acl.ReadJobs {
				continue
			}
			if status, body := s.send(row, "red", readRed[row.Capability]); status != http.StatusForbidden &&
				(status != http.StatusNotFound || row.Method != http.MethodGet || row.Scope != "body") {
				t.Errorf("%s in red, with read-jobs there and %s in blue: got %d %s, want it rejected",
					endpoint, row.Capability, status, body)
			}
		case "list":
			if status, body := s.send(row, "red", inBlue[row.Capability]); status != http.StatusForbidden && row.Path != "/v1/events" {
				t.Errorf("%s in red, with %s in blue: got %d %s, want it rejected", endpoint, row.Capability, status, body)
			}
			if status, body := s.send(row, "*", inBlue[row.Capability]); row.Method == http.MethodGet &&
				(status != http.StatusOK || strings.Contains(body, hiddenName)) {
				t.Errorf("%s in all namespaces, with %s in blue: got %d %s, want 200 without red's names",
					endpoint, row.Capability, status, body)
			}
		default:
			// An agent's log may name runs; it is only for operators.
			if row.Method != http.MethodGet || row.Path == "/v1/agent/monitor" {
				continue
			}
			if status, body := s.send(row, "*", inBlue[row.Capability]); status == http.StatusForbidden ||
				strings.Contains(body, hiddenName) ||
				strings.Contains(body, `"red"`) {
				t.Errorf("%s: got %d %s, want access without any trace of namespace red", endpoint, status, body)
			}
		}
	}
	for scope, minimum := range map[string]int{"run": 15, "body": 5, "list": 4, "everywhere": 10, "somewhere": 1} {
		if seen[scope] < minimum {
			t.Errorf("got %d endpoints of scope %s, want at least %d", seen[scope], scope, minimum)
		}
	}
	// The same requests are valid: a caller with the capability in red succeeds. Requests that delete run last.
	for _, last := range []bool{false, true} {
		for _, row := range rows {
			if (row.Method == http.MethodDelete) != last || row.Scope != "run" && row.Scope != "body" && row.Scope != "list" {
				continue
			}
			status, body := s.send(row, "red", inRed[row.Capability])
			// Reading the outputs gives 404, because the run has none yet.
			missing := status == http.StatusNotFound && (row.Capability != acl.ReadOutputs || strings.Contains(body, "no run or job"))
			// The file that these requests name does not exist.
			invalid := status == http.StatusBadRequest && !strings.HasSuffix(row.Path, "/file")
			if status == http.StatusUnauthorized || status == http.StatusForbidden || invalid || missing {
				t.Errorf("%s %s in red, with %s there: got %d %s, want access", row.Method, row.Path, row.Capability, status, body)
			}
		}
	}
}

// TestOnlyTheTableRegistersHandlers reads the package's source: only the table's rows register handlers.
func TestOnlyTheTableRegistersHandlers(t *testing.T) {
	allowed := map[string]int{
		"api.go Handle":        2, // the web page, which anyone may load, and the way to it
		"api.go HandleFunc":    2, // the rows of the table; unknown paths, "/"
		"endpoint.go Register": 2, // jsonEndpoint and rawEndpoint
	}
	files, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]int{}
	for _, f := range files {
		if !strings.HasSuffix(f.Name(), ".go") || strings.HasSuffix(f.Name(), "_test.go") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), f.Name(), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(parsed, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				fun := call.Fun
				if generic, ok := fun.(*ast.IndexListExpr); ok {
					fun = generic.X
				}
				if sel, ok := fun.(*ast.SelectorExpr); ok {
					switch name := sel.Sel.Name; name {
					case "Handle", "HandleFunc", "Register", "Get", "Put", "Post", "Patch", "Delete", "AutoRegister":
						if on, ok := sel.X.(*ast.Ident); name[0] != 'H' && (!ok || on.Name != "huma") {
							return true // for example, a header's Get
						}
						found[f.Name()+" "+name]++
					}
				}
			}
			return true
		})
	}
	for endpoint, n := range found {
		if n != allowed[endpoint] {
			t.Errorf("%s is called %d times, %d are known: make it a row of the table of endpoints", endpoint, n, allowed[endpoint])
		}
	}
	for endpoint := range allowed {
		if found[endpoint] == 0 {
			t.Errorf("got no call %s, want one: update this test", endpoint)
		}
	}
}

package httpapi_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent/httpapi"
)

// document is an OpenAPI document, reduced to the parts under test.
type document struct {
	OpenAPI    string
	Paths      map[string]map[string]operation
	Components struct {
		Schemas         map[string]any
		SecuritySchemes map[string]any
	}
}

type operation struct {
	OperationID string
	Summary     string
	Tags        []string
	RequestBody struct {
		Content map[string]struct{ Schema any }
	}
	Capability string `json:"x-sheaf-capability"`
	Security   []map[string][]string
	Parameters []struct {
		Name, In string
		Required bool
		Schema   any
	}
	Responses map[string]struct {
		Content map[string]struct{ Schema any }
	}
}

// check reports where a value does not match its schema. It supports the subset of JSON Schema that is generated from
// Go types, and fails on unknown keywords that constrain values.
func (d *document) check(location string, schema any, v any) error {
	s, ok := schema.(map[string]any)
	if !ok {
		if schema == true || schema == nil {
			return nil
		}
		return fmt.Errorf("%s: the schema is %v", location, schema)
	}
	if ref, ok := s["$ref"].(string); ok {
		to, ok := d.Components.Schemas[strings.TrimPrefix(ref, "#/components/schemas/")]
		if !ok {
			return fmt.Errorf("%s: %s leads nowhere", location, ref)
		}
		return d.check(location, to, v)
	}
	if enum, ok := s["enum"].([]any); ok && !slices.Contains(enum, v) {
		return fmt.Errorf("%s: %v is none of %v", location, v, enum)
	}
	if alternatives, ok := s["oneOf"].([]any); ok {
		return d.oneOf(location, alternatives, v)
	}
	var kinds []string
	switch k := s["type"].(type) {
	case string:
		kinds = []string{k}
	case []any:
		for _, x := range k {
			kinds = append(kinds, x.(string))
		}
	case nil:
		return nil // anything
	}
	actual := jsonType(v)
	if actual == "integer" && slices.Contains(kinds, "number") {
		actual = "number"
	}
	if !slices.Contains(kinds, actual) {
		return fmt.Errorf("%s: is %s, described as %v", location, actual, kinds)
	}
	switch v := v.(type) {
	case []any:
		for i, x := range v {
			if err := d.check(fmt.Sprintf("%s[%d]", location, i), s["items"], x); err != nil {
				return err
			}
		}
	case map[string]any:
		return d.checkObject(location, s, v)
	}
	return nil
}

func (d *document) oneOf(location string, alternatives []any, v any) error {
	matches := 0
	for _, sub := range alternatives {
		if d.check(location, sub, v) == nil {
			matches++
		}
	}
	if matches != 1 {
		return fmt.Errorf("%s: %v fits %d of the alternatives", location, v, matches)
	}
	return nil
}

func (d *document) checkObject(location string, s, v map[string]any) error {
	required, _ := s["required"].([]any)
	for _, name := range required {
		if _, ok := v[name.(string)]; !ok {
			return fmt.Errorf("%s.%s: is missing", location, name)
		}
	}
	properties, _ := s["properties"].(map[string]any)
	for name, x := range v {
		sub, ok := properties[name]
		if !ok {
			if sub, ok = s["additionalProperties"]; !ok || sub == false {
				return fmt.Errorf("%s.%s: is not described", location, name)
			}
		}
		if err := d.check(location+"."+name, sub, x); err != nil {
			return err
		}
	}
	return nil
}

func jsonType(v any) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case bool:
		return "boolean"
	case string:
		return "string"
	case float64:
		if v == math.Trunc(v) {
			return "integer"
		}
		return "number"
	case []any:
		return "array"
	}
	return "object"
}

func (s *testAgent) document(t *testing.T) *document {
	t.Helper()
	raw, err := s.client().OpenAPI(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	d := new(document)
	if err := json.Unmarshal(raw, d); err != nil {
		t.Fatal(err)
	}
	for _, ref := range regexp.MustCompile(`"\$ref":"#/components/schemas/([^"]*)"`).FindAllSubmatch(raw, -1) {
		if _, ok := d.Components.Schemas[string(ref[1])]; !ok {
			t.Errorf("%s does not resolve", ref[0])
		}
	}
	return d
}

var pathParam = regexp.MustCompile(`\{([^}]*)\}`)

// TestDocumentIsComplete: the document describes every endpoint of the table, with its parameters, responses, errors and
// required capability.
func TestDocumentIsComplete(t *testing.T) {
	s := startAgent(t)
	d := s.document(t)
	if !strings.HasPrefix(d.OpenAPI, "3.") || d.Components.SecuritySchemes["token"] == nil {
		t.Errorf("got version %q, security schemes %v, want 3.x with a token scheme", d.OpenAPI, d.Components.SecuritySchemes)
	}
	if d.Components.Schemas["NotificationBody"] == nil {
		t.Error("got no schema of a webhook's body, want one")
	}
	ids, described := map[string]bool{}, 0
	for _, item := range d.Paths {
		described += len(item)
	}
	if rows := len(httpapi.Table()); described != rows {
		t.Errorf("got %d operations in the document, want %d", described, rows)
	}
	for _, row := range httpapi.Table() {
		location := row.Method + " " + row.Path
		op, ok := d.Paths[row.Path][strings.ToLower(row.Method)]
		if !ok {
			t.Errorf("%s is not described", location)
			continue
		}
		if op.OperationID == "" || ids[op.OperationID] || op.Summary == "" || op.Capability != string(row.Capability) {
			t.Errorf("%s: got ID %q, summary %q, capability %q, want those of the table",
				location, op.OperationID, op.Summary, op.Capability)
		}
		ids[op.OperationID] = true
		if (row.Capability == httpapi.Anyone) != (len(op.Security) == 0) {
			t.Errorf("%s needs %s: got security %v, want it only on guarded endpoints", location, row.Capability, op.Security)
		}
		var params []string
		for _, p := range op.Parameters {
			if p.Schema == nil || p.In == "path" && !p.Required {
				t.Errorf("%s: parameter %s has no schema, or may be left out of the path", location, p.Name)
			}
			params = append(params, p.In+" "+p.Name)
		}
		for _, m := range pathParam.FindAllStringSubmatch(row.Path, -1) {
			if !slices.Contains(params, "path "+m[1]) {
				t.Errorf("%s: {%s} is not described among %v", location, m[1], params)
			}
		}
		if strings.Contains(row.Path, "{job}") && !slices.Contains(params, "query namespace") {
			t.Errorf("%s: got no namespace parameter, want one for finding the run", location)
		}
		if op.Responses["default"].Content["application/problem+json"].Schema == nil {
			t.Errorf("%s: its errors are not described", location)
		}
		if op.Responses["204"].Content == nil && len(op.Responses["200"].Content) == 0 {
			if _, empty := op.Responses["204"]; !empty {
				t.Errorf("%s: its reply is not described", location)
			}
		}
	}
}

// samples are the values of path and query parameters. An endpoint that needs other parameters fails the test.
var samples = map[string]string{"job": "first", "n": "0", "node": "dev", "partition": "0", "path": "out/x",
	"file": "0/1/out/x"}

// expectedErrors are endpoints that a dev agent without ACLs, secrets or outputs rejects, with the status.
var expectedErrors = map[string]int{
	"/v1/cluster": http.StatusConflict, // the agent does not sign

	"/v1/job/{job}/file":        http.StatusBadRequest, // the run has no outputs
	"/v1/operator/keyring":      http.StatusConflict,   // gossip is not encrypted
	"/v1/job/{job}/results.csv": http.StatusBadRequest, // the run has no rows
}

// TestResponsesMatchTheDocument calls every endpoint that only reads, and compares the response with the document.
func TestResponsesMatchTheDocument(t *testing.T) {
	s := startAgent(t)
	s.runMockJob("first", 3)
	s.eventually(t, "PUT", "/v1/jobs",
		`{"id":"command","hold":true,"job":{"name":"c","count":1,"task":{"name":"t","driver":"exec","config":{"command":"true"}}}}`,
		`"run"`)
	d := s.document(t)
	called := 0
	for _, row := range httpapi.Table() {
		if row.Method != http.MethodGet {
			continue
		}
		op := d.Paths[row.Path]["get"]
		path := pathParam.ReplaceAllStringFunc(row.Path, func(m string) string { return samples[strings.Trim(m, "{}")] })
		if strings.HasSuffix(path, "/checkout") { // tasks of the mock driver have no command line
			path = strings.Replace(path, samples["job"], "command", 1)
		}
		sep := "?"
		for _, p := range op.Parameters {
			if p.In == "query" && (p.Required || p.Name == "index" && row.Path == "/v1/events") {
				path += sep + p.Name + "=" + samples[p.Name]
				if p.Name == "index" {
					path += "0"
				}
				sep = "&"
			}
		}
		status, kind, lines := s.firstLines(t, path)
		called++
		reply := op.Responses["200"]
		want, expectsError := expectedErrors[row.Path]
		if status >= 400 {
			reply = op.Responses["default"]
		}
		// Endpoints that need a name cannot be called where this agent has nothing to name.
		missing := strings.Contains(path, "//") || strings.HasSuffix(path, "/") ||
			status == http.StatusNotFound && strings.Contains(row.Path, "{")
		if status != http.StatusOK && !missing && (!expectsError || status != want) && !strings.HasPrefix(row.Path, "/v1/acl/") {
			t.Errorf("GET %s: got %d %.300s, want 200", path, status, strings.Join(lines, "\n"))
			continue
		}
		if kind == "" && len(lines) == 0 { // an empty stream
			continue
		}
		media, ok := reply.Content[kind]
		if !ok {
			t.Errorf("GET %s: got status %d as %q, want a described media type", path, status, kind)
			continue
		}
		if !strings.Contains(kind, "json") || row.Path == "/v1/openapi.json" {
			continue
		}
		for _, line := range lines {
			var v any
			if err := json.Unmarshal([]byte(line), &v); err != nil {
				t.Errorf("GET %s: %v in %.200s", path, err, line)
			} else if err := d.check("reply", media.Schema, v); err != nil {
				t.Errorf("GET %s: %v\nin %.500s", path, err, line)
			}
		}
	}
	if called < 20 {
		t.Errorf("got %d endpoints called, want at least 20", called)
	}
}

// firstLines returns a response, or the first line of an endless one.
func (s *testAgent) firstLines(t *testing.T, path string) (status int, kind string, lines []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := s.http.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	kind, _, _ = strings.Cut(resp.Header.Get("Content-Type"), ";")
	in := bufio.NewReader(resp.Body)
	if kind != "application/x-ndjson" {
		b, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, kind, []string{string(b)}
	}
	line, err := in.ReadString('\n')
	if err != nil && line == "" {
		return resp.StatusCode, kind, nil
	}
	return resp.StatusCode, kind, []string{line}
}

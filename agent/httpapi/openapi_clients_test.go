package httpapi_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDocumentSuitsGenerators: a generated client gets names, groups, descriptions and enumerations, and sends what the agent takes.
func TestDocumentSuitsGenerators(t *testing.T) {
	s := startAgent(t)
	d := s.document(t)
	for name, schema := range d.Components.Schemas {
		properties, _ := schema.(map[string]any)["properties"].(map[string]any)
		for key, value := range properties {
			p := value.(map[string]any)
			if text, _ := p["description"].(string); text == "" || text[0] == '(' {
				t.Errorf("%s.%s has no description: comment its field, and run `go generate ./agent/httpapi`", name, key)
			}
			// These have the statuses of several kinds of objects.
			mixed := slices.Contains([]string{"Event", "Explanation"}, name)
			if (key == "status" || key == "state") && p["type"] == "string" && p["enum"] == nil && !mixed {
				t.Errorf("%s.%s is any string, want an enumeration", name, key)
			}
		}
	}
	if d.check("status", map[string]any{"$ref": "#/components/schemas/RunStatus"}, "success") == nil {
		t.Error("got any string as the status of a run, want an enumeration")
	}
	readable := regexp.MustCompile(`^[a-z]+([A-Z][a-z0-9]+)+$`)
	for path, item := range d.Paths {
		for method, op := range item {
			if !readable.MatchString(op.OperationID) || len(op.Tags) != 1 {
				t.Errorf("%s %s: got name %q and tags %v, want a verb with nouns, and one tag", method, path, op.OperationID, op.Tags)
			}
			for kind := range op.RequestBody.Content {
				// The body is invalid in every format, so nothing changes.
				req, _ := http.NewRequestWithContext(t.Context(), strings.ToUpper(method), s.base+pathParam.ReplaceAllString(path, "x"),
					strings.NewReader("{"))
				req.Header.Set("Content-Type", kind)
				resp, err := s.http.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				if resp.Body.Close(); resp.StatusCode == http.StatusUnsupportedMediaType {
					t.Errorf("%s %s: got %s for the declared type %s", method, path, resp.Status, kind)
				}
			}
		}
	}
}

// leastJobs have every block of a job, with only the fields that the document requires. Those marked with ? are needed in that job only.
var leastJobs = []string{
	`{"name":"j","task":{"name":"t","driver":"mock"}}`,
	`{"name":"j","task":{"name":"t","driver":"exec","?config":{"command":"true"},
		"?files":[{"path":"f","?data":"eA=="}],"?secrets":[{"name":"s"}],
		"?setup":{"command":"true"},"?worker":{},"?resources":{"?devices":[{"name":"nvidia.com/gpu","count":1}]}},
	"?inputs":[{"name":"i","source":"file:///i"}],"?outputs":[{"name":"o"}],"?retry":{},
	"?split":{"?sweep":[{"name":"a","values":["1"]}]},"?failure":{"?on_exit":[{"codes":[1],"action":"retry"}]},
	"?constraints":[{"attribute":"${node.name}"}],"?affinities":[{"attribute":"${node.name}"}],"?publish":{"to":"file:///p"},
	"?reduce":{"name":"r","task":{"name":"t","driver":"mock"},"?outputs":[{"name":"p"}]},
	"?parameters":[{"name":"p","?default":"1"}],"?notify":[{"url_secret":"u","on":["failed"]}]}`,
	`{"name":"j","task":{"name":"t","driver":"mock"},"?periodic":{"cron":"@daily"},"?trigger":{"on_change":["i"]},
	"?inputs":[{"name":"i","source":"file:///i"},{"name":"k","source":"file:///k"}],
	"?split":{"?combine":{"kind":"cross","?of":[{"kind":"over","?over":{"input":"i","?glob":"/*"}},
		{"kind":"over","?over":{"input":"k","?glob":"/*"}}]}}}`,
}

// TestRequiredFieldsOfJobs: the agent accepts jobs with only the required fields, and rejects them without any one of those.
func TestRequiredFieldsOfJobs(t *testing.T) {
	s := startAgent(t)
	d := s.document(t)
	for _, text := range leastJobs {
		var job any
		if err := json.Unmarshal([]byte(text), &job); err != nil {
			t.Fatal(err)
		}
		expect := func(change string, valid bool) {
			encoded, _ := json.Marshal(job)
			body := strings.ReplaceAll(string(encoded), `"?`, `"`)
			var sent any
			_ = json.Unmarshal([]byte(body), &sent)
			err := d.check("job", d.Paths["/v1/jobs/plan"]["post"].RequestBody.Content["application/json"].Schema, sent)
			status, _, reply := s.call("POST", "/v1/jobs/plan", body)
			if (err == nil) != valid || (status != http.StatusBadRequest) != valid {
				t.Errorf("%s: got %v from the document and %d %s from the agent, want valid = %t", change, err, status, reply, valid)
			}
		}
		expect("complete", true)
		var omitEach func(path string, v any)
		omitEach = func(path string, v any) {
			list, _ := v.([]any)
			for _, item := range list {
				omitEach(path, item)
			}
			object, _ := v.(map[string]any)
			for _, key := range slices.Sorted(maps.Keys(object)) {
				value := object[key]
				if key[0] != '?' {
					delete(object, key)
					expect("without "+path+"."+key, false)
					object[key] = value
				}
				if key != "?config" { // the driver describes it
					omitEach(path+"."+key, value)
				}
			}
		}
		omitEach("job", job)
	}
}

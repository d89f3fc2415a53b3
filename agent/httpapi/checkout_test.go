package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
)

// A node reads inputs with its own permissions, so reading results must not be enough to get them.
func TestCheckoutOfInputsNeedsSubmitJobs(t *testing.T) {
	s := startWithRedNamespace(t)
	reader := s.grant("reader", `namespace "red" { policy = "read" }`)
	job := `{"name":"j","namespace":"red","count":1,"inputs":[{"name":"in","source":"file://` + t.TempDir() + `","mount":"/in"}],` +
		`"task":{"name":"t","driver":"mock"}}`
	s.eventually(t, "PUT", "/v1/jobs", `{"job":`+job+`}`, `"run"`)
	status, body := s.callFully("GET", "/v1/partition/j/0/checkout?namespace=red", "", reader)
	if status != http.StatusForbidden || !strings.Contains(body, "submit-jobs") {
		t.Errorf("got %d %s, want 403 for submit-jobs", status, body)
	}
}

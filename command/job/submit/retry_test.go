package submit

import (
	"bytes"
	"net/http/httptest"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func TestSubmissionToNoAgentIsNotRepeated(t *testing.T) {
	closed := httptest.NewServer(nil)
	closed.Close()
	client, err := api.New(api.Config{Address: closed.URL + "," + closed.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var stderr bytes.Buffer
	r := &Submitter{UI: &output.UI{Stderr: &stderr}}
	if _, err := r.submit(t.Context(), client, &sheaf.Job{Name: "j"}); err == nil || stderr.Len() > 0 {
		t.Errorf("got %v and %q, want an error and no second attempt", err, stderr.String())
	}
}

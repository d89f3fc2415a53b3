package target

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
	conn := Standing{Env{UI: &output.UI{Stderr: &stderr}}}.Attach(client)
	if _, err := conn.Submit(t.Context(), api.SubmitRequest{ID: "j-1", Job: sheaf.Job{Name: "j"}}); err == nil || stderr.Len() > 0 {
		t.Errorf("got %v and %q, want an error and no second attempt", err, stderr.String())
	}
}

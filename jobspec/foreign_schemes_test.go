package jobspec

import (
	"errors"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestOtherClouds: their URLs were "of an unknown kind", with no word of what works instead.
func TestOtherClouds(t *testing.T) {
	for url, want := range map[string]string{
		"az://container/in/": "Azure Storage, which is not supported",
		"abfss://container@account.dfs.core.windows.net/in/": "Azure Storage, which is not supported",
		"s3a://bucket/in/": "write s3://",
	} {
		for field, edit := range map[string]func(*sheaf.Job){
			"inputs[0].source": func(j *sheaf.Job) { j.Inputs = []sheaf.Input{{Name: "in", Source: url, Mount: "/in"}} },
			"publish.to":       func(j *sheaf.Job) { j.Publish = &sheaf.Publish{To: url} },
		} {
			err := Check(validJob(edit), drivers)
			if e, ok := errors.AsType[*sheaf.Error](err); !ok || e.Field != field || !strings.Contains(e.Msg+e.Hint, want) {
				t.Errorf("%s in %s: got %v, want %q", url, field, err, want)
			}
		}
	}
}

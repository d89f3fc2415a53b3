package client

import (
	"testing"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

func TestEverySchemeHasOpener(t *testing.T) {
	sources, _, err := (&Client{dir: t.TempDir()}).sources(&results.Reader{}, &httpio.Throttle{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range schemes.All {
		if s.Name != "file" && sources.Others[s.Name] == nil {
			t.Errorf("got no opener for %s://, want one for each row in sheaf/schemes", s.Name)
		}
	}
}

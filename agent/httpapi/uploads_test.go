package httpapi_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// TestInvalidPacks: a request that can never succeed is not an outage, after which callers would repeat it.
func TestInvalidPacks(t *testing.T) {
	s := startAgent(t)
	s.runMockJob("first", 1) // the node is ready
	client, pack := s.client(), api.Pack{SHA256: strings.Repeat("0", 64), Size: 4}
	reply, err := client.PutUpload(t.Context(), api.UploadRequest{Packs: []api.Pack{pack}, Indexes: 1})
	if err != nil || len(reply.Missing) != 1 {
		t.Fatalf("got %+v, %v, want a missing pack", reply, err)
	}
	for _, c := range []struct {
		node       sheaf.NodeID
		body, want string
	}{
		{reply.Missing[0].Node, "", "the body has 0 bytes, but size is 4"},
		{reply.Missing[0].Node, "abc", "the body has 3 bytes, but size is 4"},
		{"nowhere", "abcd", `node "nowhere" is not known`},
	} {
		err := client.PutPack(t.Context(), pack, c.node, strings.NewReader(c.body))
		if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v of class %s, want %q of class %s", err, sheaf.ClassOf(err), c.want, sheaf.Invalid)
		}
	}
}

package transfer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// TestPushNamesNoOtherObject: a pool's token must not make a holder read an object of the sender's choice with its own credentials.
func TestPushNamesNoOtherObject(t *testing.T) {
	s, err := store.Open(t.TempDir(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	st, err := s.Run("r")
	if err != nil {
		t.Fatal(err)
	}
	published, command := &wire.Bucket{Url: "s3://b/pub", Namespace: "n"}, &wire.Bucket{Url: "s3://b/out", Namespace: "n", Dir: "out/"}
	digest := strings.Repeat("ab", 32)
	line := func(outputName, path, digest, object string) string {
		return fmt.Sprintf(`{"output":%q,"path":%q,"size":1,"sha256":%q,"object":%s}`+"\n", outputName, path, digest, object)
	}
	for name, tt := range map[string]struct {
		bucket     *wire.Bucket
		manifest   string
		isAccepted bool
	}{
		"a part":                {published, line("o", "f", digest, `{}`), true},
		"a name is ignored":     {published, line("o", "f", digest, `{"url":"s3://secret","name":"key","namespace":"other"}`), true},
		"a pending upload":      {command, line("o", "out/f", digest, `{"upload":"1"}`), true},
		"a run without bucket":  {nil, line("o", "f", digest, `{}`), false},
		"a path in the digest":  {published, line("o", "f", "../../../secret", `{}`), false},
		"a path in the output":  {published, line("../../other", "f", digest, `{}`), false},
		"a path that leads up":  {command, line("o", "out/../../secret", digest, `{"upload":"1"}`), false},
		"a file outside {out}":  {command, line("o", "f", digest, `{"upload":"1"}`), false},
		"a finished object":     {command, line("o", "out/f", digest, `{}`), false},
		"an upload for publish": {published, line("o", "f", digest, `{"upload":"1"}`), false},
	} {
		m, err := output.Decode([]byte(tt.manifest))
		if err == nil {
			err = acceptObjects(st, tt.bucket, m)
		}
		if (err == nil) != tt.isAccepted {
			t.Errorf("%s: got %v, want accepted = %v", name, err, tt.isAccepted)
		} else if err == nil && tt.bucket == published {
			o := output.Object{Run: "r", Generation: 1, Partition: 2, Attempt: 3, File: &m.Files[0]}
			if got, want := publish.PartName(o), "r/.parts/1/2.3-"+digest; got != want {
				t.Errorf("%s: got the object %s, want %s", name, got, want)
			}
		}
	}
}

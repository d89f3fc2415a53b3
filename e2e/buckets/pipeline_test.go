package buckets

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7"
)

const pipeline = `job "copy" {
  input "in" { source = "s3://lake/in/" }
  split { glob = "*" }
  shell = "cp ${item.path} each/; cat ${item.path} > all/text"
  output "each" {}
  output "all" { merge = "concat" }
}
`

// TestPipeline: a run writes only what differs, deletes only its own objects, and writes the manifest last.
func TestPipeline(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.run(0, "cat > p.hcl <<'END'\n"+pipeline+"END")
	var mu sync.Mutex
	var writes []string
	denied := ""
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		name, inOut := strings.CutPrefix(r.URL.Path, "/lake/out/copy/")
		if !inOut || name == ".sheaf-uploading" || r.Method != http.MethodPut && r.Method != http.MethodDelete {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		writes = append(writes, r.Method+" "+name)
		return name == denied && deny(w)
	})
	run := func(code int, want ...string) {
		t.Helper()
		u.run(code, "agent run p.hcl -o s3://lake/out")
		mu.Lock()
		defer mu.Unlock()
		if slices.Sort(writes[:len(writes)-1]); !slices.Equal(writes, append(want, "PUT manifest.json")) {
			t.Fatalf("got %q, want %q and then the manifest", writes, want)
		}
		writes, denied = nil, ""
	}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		u.Put(t, "lake/in/"+name, name)
	}
	u.Put(t, "lake/out/copy/manifest.json", "of another program")
	run(0, "PUT all/text", "PUT each/a", "PUT each/b", "PUT each/c", "PUT each/d", "PUT each/e")
	run(0)

	u.Put(t, "lake/in/a", "A")
	u.Put(t, "lake/out/copy/each/b", "edited")
	u.Delete(t, "lake/in/c")
	u.Delete(t, "lake/in/d")
	u.Put(t, "lake/out/copy/each/d", "edited")
	u.Put(t, "lake/out/copy/each/other", "other")
	run(0, "DELETE each/c", "PUT all/text", "PUT each/a", "PUT each/b")
	u.wantObjects("lake/out/copy/each/", map[string]string{"a": "A", "b": "b", "d": "edited", "e": "e", "other": "other"})

	// The manifest of a run that has not finished is that of the one before, and so is the content afterwards.
	u.Put(t, "lake/in/e", "E")
	denied = "manifest.json"
	run(1, "PUT all/text", "PUT each/e")
	u.Put(t, "lake/in/e", "e")
	run(0, "PUT all/text", "PUT each/e")
	u.wantObjects("lake/out/copy/all/", map[string]string{"text": "Abe"})

	var manifest struct {
		Files []struct{ Path, ETag, SHA256 string }
	}
	if err := json.Unmarshal([]byte(u.Objects(t, "lake/out/copy/")["manifest.json"]), &manifest); err != nil || len(manifest.Files) != 4 {
		t.Fatalf("got %+v, %v, want four files", manifest, err)
	}
	for _, f := range manifest.Files {
		info, err := u.Client(t).StatObject(t.Context(), "lake", "out/copy/"+f.Path, minio.StatObjectOptions{})
		if err != nil || info.ETag != f.ETag || f.SHA256 == "" {
			t.Errorf("got %+v, %v, want the ETag %s and a digest", f, err, info.ETag)
		}
	}
	u.run(2, `sed -i 's|cp .* each/|touch each/f${item.name}; ln -s f${item.name} each/${item.name}|' p.hcl
		agent run p.hcl -o s3://lake/out`, "is a link, which a bucket cannot store")
}

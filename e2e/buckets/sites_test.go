package buckets

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

const reportItem = ` -- 'echo ran {/} >&2'`

// TestTwoAccounts: one command reads from one service, and writes to another with other credentials.
func TestTwoAccounts(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "a")
	other := s3test.StartWith(t, []string{"--access", "second", "--secret", "othersecret", "posix"}, "results-1")
	u.run(0, fmt.Sprintf(`mkdir -p ~/.aws ~/.config/sheaf
		printf '[work]\naws_access_key_id = second\naws_secret_access_key = othersecret\nendpoint_url = %s\nregion = us-east-1\n' \
			> ~/.aws/credentials
		echo 's3 "results-*" { profile = "work" }' | iconv -t UTF-16 > ~/.config/sheaf/buckets.hcl`, other.URL))
	const command = `agent run -resume 's3://lake/in/*' -o s3://results-1/out -- 'echo ran {/} >&2; cp {} {out}'`
	u.wantRan(u.run(0, command), "a")
	u.wantRan(u.run(0, command))
	if got := harness.ReadFile(t, filepath.Join(other.Dir, "results-1", "out", "a")); got != "a" {
		t.Errorf("got %q, want a", got)
	}
	for block, want := range map[string]string{
		`s3 "results-*" { writable = true }`:  "only for the configuration of an agent",
		`s3 "results-*" { profil = "work" }`:  "buckets.hcl:1",
		`s3 "results-*" { profile = "none" }`: `no profile "none"`,
	} {
		u.run(0, fmt.Sprintf("echo '%s' > ~/.config/sheaf/buckets.hcl; agent run -- true; ! %s", block, command), want)
	}
}

// TestGlobsAsInADirectory: the command's own listing and that of the split find the same items.
func TestGlobsAsInADirectory(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	for _, key := range []string{"t/day01/a.csv", "t/day02/b.csv", "t/day03/c.csv", "t/.staging/day01/d.csv", "t/other/e.txt"} {
		u.Put(t, "lake/"+key, "row")
	}
	for _, flag := range []string{"", "-resume -rerun"} {
		u.wantRan(u.run(0, "agent run "+flag+" 's3://lake/t/**/*.csv'"+reportItem), "a.csv", "b.csv", "c.csv")
		u.wantRan(u.run(0, "agent run "+flag+" 's3://lake/t/.staging/**/*.csv'"+reportItem), "d.csv")
		u.wantRan(u.run(0, "agent run "+flag+" s3://lake/t/"+reportItem), "a.csv", "b.csv", "c.csv", "d.csv", "e.txt")
		u.wantRan(u.run(0, "agent run "+flag+" 's3://lake/t/day[[:digit:]][]1]/**.csv'"+reportItem), "a.csv")
		var prefix atomic.Value
		u.setInterceptor(func(_ http.ResponseWriter, r *http.Request) bool {
			if listed := r.URL.Query().Get("prefix"); r.URL.Query().Has("prefix") && listed != "t/latest.json/" { // the check for results
				prefix.Store(listed)
			}
			return false
		})
		u.wantRan(u.run(0, "agent run "+flag+" 's3://lake/t/day{01..02}/*'"+reportItem), "a.csv", "b.csv")
		if got := prefix.Load(); got != "t/day0" {
			t.Errorf("got the prefix %q, want t/day0", got)
		}
	}
	u.run(2, "agent run -resume 's3://lake/t/{1..1000000000}/*'"+reportItem, "invalid glob")
}

// listAs answers each listing with a page of keys. An empty one marks a folder if its name is "old".
func listAs(token string, keys ...string) interceptor {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !r.URL.Query().Has("prefix") {
			return false
		}
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", token != "",
			token)
		for _, key := range keys {
			fmt.Fprintf(w, `<Contents><Key>%s</Key><ETag>"e"</ETag><Size>0</Size></Contents>`, key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
		return true
	}
}

func TestUnusualListings(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.setInterceptor(listAs("", "in//b", "in/../c", "in/a.txt", "in/old", "in/old//b.bin", "in/old/b.bin"))
	if got := u.run(0, "agent run -resume -dry-run 's3://lake/in/*' -- cat {}").stdout.String(); strings.Count(got, "\n") != 1 {
		t.Errorf("got %q, want only a.txt", got)
	}
	u.run(2, "agent run -resume -dry-run 's3://lake/in/**' -- cat {}", "cannot be the path of a file")
	for _, keys := range [][]string{nil, {"in/a"}} {
		u.setInterceptor(listAs("same", keys...))
		u.run(2, "agent run -resume 's3://lake/in/*' -- cat {}", "repeats its listing")
	}
}

func TestWhatIsBesideAnObject(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/maps/a.tif", "pixels")
	u.Put(t, "lake/maps/a.tfw", "origin")
	const command = `agent run -resume 's3://lake/maps/*.tif' -- cat {}`
	_, hint, _ := strings.Cut(u.run(0, command, `will not see "a.tfw"`).stderr.String(), "each folder with ")
	if p := u.run(0, command); strings.Contains(p.stderr.String(), "warning") {
		t.Errorf("got %s, want no warning about an item that does not run", &p.stderr)
	}
	flags, _, _ := strings.Cut(hint, ", and ")
	if got := u.run(0, "agent run -resume "+flags+" -- cat {1.}.tif {1.}.tfw").stdout.String(); got != "pixelsorigin" {
		t.Errorf("got %q with %s, want both files", got, flags)
	}
	u.run(3, `agent run 's3://lake/maps/*.tif' -- 'wc -l < {} > {.}.count'`, "is discarded", "{out}")
	u.run(0, `agent run 's3://lake/maps/*.tif' -- 'wc -l < {} | tee {.}.count'`, "is discarded", "{out}")
}

func TestTablesAndSharedObjects(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/rows.csv", "name,n\na,1\n")
	u.Put(t, "lake/date=1/reference", "old")
	const command = `agent run -resume -rows s3://lake/rows.csv -with s3://lake/date=1/ -- 'echo ran {name} >&2'`
	u.wantRan(u.run(0, command), "a")
	u.Put(t, "lake/rows.csv", "name,n\na,1\nb,2\n")
	u.wantRan(u.run(0, command), "b")
	u.Put(t, "lake/date=1/reference", "new")
	u.wantRan(u.run(0, command, "s3://lake/date"), "a", "b")
	u.run(2, "agent run -rows s3://lake/none.csv -- true", "there is no object")
	u.run(2, "agent run -with s3://lake/none -- true", "matches nothing")
}

func TestErrorsOfOneObject(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const command = `agent run -resume -prune -j1 '*.txt' -o s3://lake/out -- 'sleep 0.1; cp {} {out}'`
	u.run(3, `for name in $'a\xe9' b c d; do echo x > "$name.txt"; done; `+command, "not UTF-8")
	u.wantObjects("lake/out/", map[string]string{"b.txt": "x\n", "c.txt": "x\n", "d.txt": "x\n"})
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		return r.Method == http.MethodDelete && strings.HasSuffix(r.URL.Path, ".txt") && deny(w)
	})
	u.run(1, "rm a* b.txt; "+command, "s3:DeleteObject")
}

func TestThrottledListingWaits(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "a")
	const pause = 8 // seconds; the library's own attempts end earlier
	end := sync.OnceValue(func() time.Time { return time.Now().Add(pause * time.Second) })
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		if !r.URL.Query().Has("prefix") || time.Now().After(end()) {
			return false
		}
		w.Header().Set("Retry-After", fmt.Sprint(pause))
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	u.wantRan(u.run(0, "agent run -resume 's3://lake/in/*'"+reportItem), "a")
}

// TestInterruptedPipelineLeavesNoOrphans: what was uploaded without a manifest is deleted later, unless somebody has replaced it.
func TestInterruptedPipelineLeavesNoOrphans(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	for _, name := range []string{"a", "b", "c"} {
		u.Put(t, "lake/in/"+name, name)
	}
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		return isUpload(r, "/lake/out/copy/manifest.json") && deny(w)
	})
	u.run(1, "cat > p.hcl <<'END'\n"+pipeline+"END\nagent run p.hcl -o s3://lake/out")
	u.Delete(t, "lake/in/b")
	u.Delete(t, "lake/in/c")
	u.Put(t, "lake/out/copy/each/c", "C")
	u.run(0, `sed -i 's|all/text|all/other|' p.hcl`)
	u.setInterceptor(nil)
	u.run(0, "agent run p.hcl -o s3://lake/out", `"all/text"`)
	u.wantObjects("lake/out/copy/each/", map[string]string{"a": "a", "c": "C"})
	u.wantObjects("lake/out/copy/.", map[string]string{})
}

package buckets

import (
	"net/http"
	"testing"
)

// TestDone: an object is listed only once its output is in the bucket.
func TestDone(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "A")
	u.Put(t, "lake/in/b", "B")
	const run = `agent run -done L 's3://lake/in/*' -sweep q=1,2 -j 1 -o s3://lake/out -- 'echo ran {/}{q} >&2; cp {} {out}
		while [ -e ~/hold ]; do touch ~/held; sleep 0.02; done; [ {/}{q} != "$FAIL" ]'`
	u.wantRan(u.run(3, `printf 'item=s3://lake/in/a\tq=1\n' > L; FAIL=b1 `+run), "a2", "b1", "b2")
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool { return isUpload(r, "/lake/out/q=1/b") && deny(w) })
	u.wantRan(u.run(3, run), "b1")
	u.setInterceptor(nil)
	u.run(130, `await() { until "$@"; do kill -0 $! || exit; sleep 0.02; done; }; set -m; touch ~/hold; `+run+` 2> err &
		await test -e ~/held; kill -INT -$!; await grep -q 'Ctrl-C again' err; rm ~/hold; wait $!`)
	u.Put(t, "lake/in/a", "changed")
	u.wantRan(u.run(0, run))
	u.wantObjects("lake/out/q=", map[string]string{"1/b": "B", "2/a": "A", "2/b": "B"})
	u.run(0, `agent run s3://lake/out/results.csv -- 'test $(grep -c succeeded {}) = 3'`)
}

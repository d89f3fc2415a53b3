package buckets

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

func TestErrorsPrecedeTasks(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "a")
	readOnly := s3test.StartWith(t, []string{"--readonly", "posix"}, "lake")
	u.run(0, `echo 'job "a" {
		input "in" { source = "s3://lake/" }
		split { glob = "**" }
		shell = "echo ran a >&2"
		output "o" {}
	}' > p.hcl; touch local`)
	const task = ` -- 'echo ran {} >&2; cp {} {out}'`
	for _, c := range []struct {
		script string
		code   int
		want   string
	}{
		{"AWS_SECRET_ACCESS_KEY=x agent run local -o s3://lake/out" + task, 1, "the secret key does not belong"},
		{"AWS_ACCESS_KEY_ID=x agent run -resume 's3://lake/in/*' -o out" + task, 1, "does not know the access key"},
		{"agent run local -o s3://pond/out" + task, 2, "check the name of the bucket"},
		{"agent run -resume 's3://pond/*' -o out" + task, 2, "check the name of the bucket"},
		{"AWS_ENDPOINT_URL=" + readOnly.URL.String() + " agent run local -o s3://lake/out" + task, 1, "s3:PutObject"},
		{"AWS_ENDPOINT_URL=" + readOnly.URL.String() + " agent run p.hcl -o s3://lake/out", 1, "s3:PutObject"},
		{"agent run p.hcl -o s3://lake/out", 2, "would read its results as input"},
		{"agent run -resume 's3://lake/t=1%3A00/*' -o out" + task, 2, "write a literal % as %25"},
		{"agent run local -o s3://lake/a/../b" + task, 2, "has an empty name, a . or a .."},
		{"agent run -resume 's3://lake/*/' -o out" + task, 2, "the directories of a bucket have no version"},
		{"agent run -resume http://127.0.0.1:1/a -o out" + task, 2, "only buckets list the version"},
		{"agent run -resume -records lines s3://lake/in/a -o out" + task, 2, "only the nodes cut objects"},
		{"agent run 's3://lake/*/' -o s3://lake/out" + task, 2, "overlaps with"},
		{"agent run 's3://lake/in/*' -o s3://lake/in" + task, 2, "globs never match below -o"},
		{"agent run s3://lake/in/a -o s3://lake/in" + task, 2, "would replace the item"},
		{"agent run local -o s3://lake/out -- cp {} {out//}/../x", 2, "a path above {out//}"},
	} {
		u.wantRan(u.run(c.code, c.script, c.want))
	}
	u.run(3, "agent run local -o s3://lake/out -- ln -s {} {out}", "is a link or a special file")
	u.run(3, "agent run s3://lake/in/a -o s3://lake/in -- 'f={out}.x; cp {} ${f%.x}'", `"s3://lake/in/a" would replace an item`)
	u.run(3, "agent run -sweep x=1,2 -o s3://lake/same -- 'f={out}; touch ${f%/*}/same'", "two tasks write")
	u.wantObjects("lake/in/", map[string]string{"a": "a"})
	u.wantObjects("lake/out/", nil)
	u.wantClean()
	if left := u.IncompleteUploads(t, "lake"); left != nil {
		t.Errorf("got the incomplete uploads %q, want none", left)
	}
}

// TestShapes: each kind of item gives the names that it gives in a directory, and is finished afterwards.
func TestShapes(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	odd := map[string]string{"-a b+%20é&'$x.txt": "1", "sub/{out}?.txt": "2"}
	for name, content := range odd {
		u.Put(t, "lake/odd/"+name, content)
	}
	for _, name := range []string{"s1_R1", "s1_R2", "s2_R1", "s2_R2"} {
		u.Put(t, "lake/reads/"+name+".fq", name+"\n")
	}
	u.Put(t, "lake/odd/.hidden.txt", "3")
	harness.WriteFile(t, filepath.Join(u.dir, "worker.py"), `import json, os, shutil
replies = open(os.environ["SHEAF_WORKER_OUT"], "w", buffering=1)
print(json.dumps({"ready": 1}), file=replies)
for line in open(os.environ["SHEAF_WORKER_IN"]):
    request = json.loads(line)
    shutil.copyfile(request["items"][0], request["out"])
    print(json.dumps({"id": request["id"], "exit_code": 0}), file=replies)
`)
	for i, c := range []struct {
		args string
		want map[string]string
	}{
		{`'s3://lake/odd/**/*.txt' -- cp {} {out}`, odd},
		{`s3://lake/reads/s1_R1.fq 's3://lake/reads/s1*' -- 'cat {//}/{/.}.fq > {out.}.copy'`,
			map[string]string{"s1_R1.copy": "s1_R1\n", "s1_R2.copy": "s1_R2\n"}},
		{`s3://lake/reads -n 3 -- 'cat {} > {out}/all'`, map[string]string{"1/all": "s1_R1\ns1_R2\ns2_R1\n", "2/all": "s2_R2\n"}},
		{`s3://lake/reads/ -max-bytes 12 -- 'cat {} | wc -l > {out}.n'`, map[string]string{"1.n": "2\n", "2.n": "2\n"}},
		{`'s3://lake/reads/*' -group-by '([^/]*)_R' -- 'cat {2} {1} > {out}'`,
			map[string]string{"s1": "s1_R2\ns1_R1\n", "s2": "s2_R2\ns2_R1\n"}},
		{`'s3://lake/reads/s2*' -worker -- python3 worker.py`, map[string]string{"s2_R1.fq": "s2_R1\n", "s2_R2.fq": "s2_R2\n"}},
		{`-sweep x=1,2 -- 'echo {x} | tee {out}'`,
			map[string]string{"x=1": "1\n", "x=2": "2\n",
				"results.csv": "x,status,exit_code,last_line\n1,succeeded,0,1\n2,succeeded,0,2\n"}},
	} {
		script := fmt.Sprintf("agent run -resume -o s3://lake/%d %s", i, c.args)
		u.run(0, script)
		u.run(0, script, ", 0 to run")
		u.wantObjects(fmt.Sprintf("lake/%d/", i), c.want)
	}
	u.run(0, `agent run -resume -o s3://lake/6 -sweep x=3 -- 'echo {x} | tee {out}'`)
	if got := u.Objects(t, "lake/6/")["results.csv"]; strings.Count(got, "succeeded") != 3 {
		t.Errorf("got %q, want the rows of both parts of the sweep", got)
	}
	u.run(0, `agent run 's3://lake/odd/*/' -o s3://lake/dirs -- 'cat {}/* > {out}'`)
	u.wantObjects("lake/dirs/", map[string]string{"sub": "2"})
	got := u.run(0, `agent run -dry-run 's3://lake/reads/*1_R1*' -o s3://lake/x/ -- cp {} {out}`).stdout.String()
	if want := "cp s3://lake/reads/s1_R1.fq s3://lake/x/s1_R1.fq\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	u.wantClean()
}

// TestOutWithinTheGlob: outputs are no items, and items that a run only leaves out keep their outputs.
func TestOutWithinTheGlob(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/1/a", "a")
	u.Put(t, "lake/2/b", "b")
	const task = ` -- 'echo ran {/} >&2; cp {} {out}'`
	u.wantRan(u.run(0, "agent run -resume 's3://lake/**' -o s3://lake/all"+task), "a", "b")
	u.wantRan(u.run(0, "agent run -resume 's3://lake/**' -o s3://lake/all"+task))
	for _, day := range []string{"1", "2"} {
		u.run(0, "agent run -resume -prune s3://lake/"+day+"/ -o s3://lake/days"+task)
	}
	u.wantObjects("lake/days/", map[string]string{"a": "a", "b": "b"})
	u.Put(t, "lake/1/c", "c")
	u.Delete(t, "lake/1/a")
	u.wantRan(u.run(0, "agent run -resume -prune s3://lake/1/ -o s3://lake/days"+task), "c")
	u.wantObjects("lake/days/", map[string]string{"b": "b", "c": "c"})
}

// TestReplacedObject: a task does not read a later version than the listed one, and its item keeps its old output.
func TestReplacedObject(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const script = `agent run -resume -prune 's3://lake/in/*' -o s3://lake/out -- cp {} {out}`
	u.Put(t, "lake/in/a", "first")
	u.run(0, script)
	u.Put(t, "lake/in/a", "listed")
	u.setInterceptor(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/lake/in/a" {
			u.Put(t, "lake/in/a", "later")
		}
		return false
	})
	u.run(3, script, "replaced", "items that failed or were skipped still have 1 output")
	u.wantObjects("lake/out/", map[string]string{"a": "first"})
	u.setInterceptor(nil)
	u.run(0, script)
	u.wantObjects("lake/out/", map[string]string{"a": "later"})
}

// TestPruneChecksAgain: an object that somebody replaces after the listing stays too.
func TestPruneChecksAgain(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const script = `agent run -resume -prune 'in/*' -o s3://lake/out -- cp {} {out}`
	u.run(0, "mkdir in; touch in/a in/b; "+script)
	u.setInterceptor(func(_ http.ResponseWriter, r *http.Request) bool {
		if isUpload(r, "/lake/out/c") {
			u.Put(t, "lake/out/a", "other")
		}
		return false
	})
	u.run(0, "rm in/a in/b; touch in/c; "+script, "-prune removed 1 file", `"s3://lake/out/a"`)
	u.wantObjects("lake/out/", map[string]string{"a": "other", "c": ""})
}

// TestPruneAfterFailedUpload: the objects that had arrived were forgotten.
func TestPruneAfterFailedUpload(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const script = `agent run -resume -prune 'in/*' -o s3://lake/out -- 'cp {} {out}.a; cp {} {out}.b'`
	u.run(0, "mkdir in; touch in/1 in/2; "+script)
	// The first denial stops the run, so it waits until both tasks have ended.
	var arrived atomic.Int32
	both := make(chan struct{})
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, ".b") {
			return false
		}
		if arrived.Add(1) == 2 {
			close(both)
		}
		select {
		case <-both:
		case <-r.Context().Done():
		}
		return deny(w)
	})
	u.run(3, "echo new | tee in/2 > in/3; "+script, "run only these again: agent run -only-failed 'in/*' -o")
	u.setInterceptor(nil)
	u.run(0, "rm in/2 in/3; "+script)
	u.wantObjects("lake/out/", map[string]string{"1.a": "", "1.b": ""})
}

// TestPruneAfterEdit: as for files, a directory loses what an earlier command has made of deleted objects.
func TestPruneAfterEdit(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "a")
	u.Put(t, "lake/in/b", "b")
	u.run(0, "agent run -resume 's3://lake/in/*' -o out -- cp {} {out}")
	u.Delete(t, "lake/in/a")
	if got := u.run(0, "agent run -resume -prune 's3://lake/in/*' -o out -- cp {} {out}.new; ls out").stdout.String(); got != "b\nb.new\n" {
		t.Errorf("got %q, want b and b.new", got)
	}
}

func TestLargeObjectAndContentType(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const script = `agent run -resume -sweep x=1 -o s3://lake/out -- 'yes | head -c 33M > {out}.png || true'`
	u.run(0, script)
	u.run(0, script, ", 0 to run")
	info, err := u.Client(t).StatObject(t.Context(), "lake", "out/x=1.png", minio.StatObjectOptions{})
	if err != nil || info.Size != 33<<20 || info.ContentType != "image/png" || !strings.HasSuffix(info.ETag, "-5") {
		t.Errorf("got %+v, %v, want an image/png of five parts", info, err)
	}
}

// TestProfile: the services section wins over endpoint_url, and AWS_CA_BUNDLE names the CA.
func TestProfile(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "a")
	service := httptest.NewTLSServer(u.Forwarder())
	defer service.Close()
	ca := filepath.Join(u.home, "ca.pem")
	harness.WriteFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: service.Certificate().Raw})))
	harness.WriteFile(t, filepath.Join(u.home, ".aws", "config"), fmt.Sprintf(`[profile lab]
endpoint_url = http://127.0.0.1:1
services = own
aws_access_key_id = %s
aws_secret_access_key = %s

[services own]
sts =
  endpoint_url = http://127.0.0.1:1
s3 =
  endpoint_url = %s
`, s3test.Key, s3test.Secret, service.URL))
	u.env = append(slices.DeleteFunc(u.env, func(v string) bool { return strings.HasPrefix(v, "AWS_") }), "AWS_PROFILE=lab")
	const script = "agent run 's3://lake/in/*' -o s3://lake/out -- cp {} {out}"
	u.run(1, script, "AWS_CA_BUNDLE")
	u.run(2, "AWS_CA_BUNDLE="+os.DevNull+" "+script, "has no certificate")
	u.run(0, "AWS_CA_BUNDLE="+ca+" "+script)
	u.wantObjects("lake/out/", map[string]string{"a": "a"})
}

// TestOnCluster: nodes read with their own settings and never write.
func TestOnCluster(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	readOnly := u.Proxy(t, func(w http.ResponseWriter, r *http.Request) bool { return r.Method != http.MethodGet && deny(w) })
	c, _ := harness.StartRemoteCluster(t, nobody, s3test.ClientBlock(t, readOnly))
	u.env = append(u.env, c.UserEnv()...)
	for i, flags := range []string{"", "-shared-fs"} {
		script := fmt.Sprintf(`agent run -on cluster %s -resume -prune 's3://lake/in/*' -o s3://lake/%d -- \
			'echo ran {/} >&2; cat {} suffix > {out}; env | grep AWS_ || true'`, flags, i)
		u.Put(t, "lake/in/a", "a")
		u.Put(t, "lake/in/b", "b")
		first := u.run(0, "printf 1 > suffix; "+script)
		if u.wantRan(first, "a", "b"); first.stdout.Len() > 0 {
			t.Errorf("got the variables %s, want none of AWS", &first.stdout)
		}
		u.Put(t, "lake/in/b", "B")
		u.wantRan(u.run(0, script), "b")
		u.wantObjects(fmt.Sprintf("lake/%d/", i), map[string]string{"a": "a1", "b": "B1"})
		u.Delete(t, "lake/in/a")
		u.wantRan(u.run(0, "printf 2 > suffix; "+script), "b")
		u.wantObjects(fmt.Sprintf("lake/%d/", i), map[string]string{"b": "B2"})
		u.wantClean()
	}
	u.run(0, "cat > p.hcl <<'END'\n"+pipeline+"END\nagent run -on cluster p.hcl -o s3://lake/out")
	u.wantObjects("lake/out/copy/each/", map[string]string{"b": "B"})
}

// TestPruneNeeds404: -prune deleted the output of an object that a listing had missed.
func TestPruneNeeds404(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/in/a", "a")
	u.Put(t, "lake/in/b", "b")
	const command = "agent run -resume -prune 's3://lake/in/*' -o s3://lake/out -- cp {} {out}"
	u.run(0, command)
	u.Delete(t, "lake/in/b")
	for status, reason := range map[int]string{http.StatusOK: "still exists", http.StatusForbidden: "s3:GetObject"} {
		u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != "/lake/in/b" {
				return false
			}
			w.Header().Set("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
			w.WriteHeader(status)
			return true
		})
		u.run(0, command, "-prune keeps the outputs of 1 object", reason)
		u.wantObjects("lake/out/", map[string]string{"a": "a", "b": "b"})
	}
	u.setInterceptor(func(http.ResponseWriter, *http.Request) bool { return false })
	u.run(0, command)
	u.wantObjects("lake/out/", map[string]string{"a": "a"})
}

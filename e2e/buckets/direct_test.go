package buckets

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/sheaf"
)

// objectBytes is the size of an output that is worth sending directly.
const objectBytes = 200_000

// site is a user with a cluster. Its lasting clients and its pool reach the service through proxies of their own.
type site struct {
	*user
	cluster *harness.Cluster
	token   string
	config  string // of the pool's nodes
	// The bytes that each party has sent to the service.
	byLasting, byPool, byUser atomic.Int64
}

// newSite starts a cluster whose lasting clients have some drivers.
func newSite(t *testing.T, servers int, drivers string) *site {
	return newUserSite(newUser(t), servers, drivers)
}

func newUserSite(u *user, servers int, drivers string) *site {
	s, t := &site{user: u}, u.t
	counter := func(sum *atomic.Int64) string {
		return s.newEndpoint(func(w http.ResponseWriter, r *http.Request) bool {
			sum.Add(max(r.ContentLength, 0))
			intercept := s.intercept.Load()
			return intercept != nil && (*intercept)(w, r)
		})
	}
	s.cluster = harness.StartCluster(t, harness.ClusterConfig{Insecure: true, Servers: servers, Clients: 2, ServerSettings: shortLeases,
		ClientSettings: "slots = 2\ndrivers = [" + drivers + "]" + s.clientBlock(counter(&s.byLasting))})
	s.token = s.cluster.Servers[0].JoinToken("spot")
	s.config = s.writeConfig(s.clientBlock(counter(&s.byPool)))
	own := counter(&s.byUser)
	s.env = slices.Concat(s.env, []string{"SHEAF_ADDR=" + s.cluster.Servers[0].Address, "AWS_ENDPOINT_URL=" + own,
		"STORAGE_EMULATOR_HOST=" + own})
	return s
}

const shortLeases = "heartbeat {\n lease = \"3s\"\n grace = \"1s\"\n}"

// writeConfig writes the configuration of a node that runs as another user.
func (s *site) writeConfig(access string) string {
	path := filepath.Join(harness.TempDir(s.t), "node.hcl")
	harness.WriteFile(s.t, path, "client {\nslots = 2\ndrivers = [\"exec\"]"+access+"\n}")
	for _, file := range regexp.MustCompile(`_file += "(.*)"`).FindAllStringSubmatch(access, -1) {
		if err := os.Chown(file[1], nobody, nobody); err != nil {
			s.t.Fatal(err)
		}
	}
	return path
}

func (s *site) addNode() *harness.Transient { return harness.Join(s.t, s.token, "-config", s.config) }

// fill is a command that prints the ID of its execution until it has objectBytes.
var fill = fmt.Sprint("(yes $SHEAF_EXECUTION_ID || true) | head -c ", objectBytes)

// publishing returns a job whose partitions each write one large file, and run a further command.
func (s *site) publishing(count int, more, settings string) string {
	return s.withScheme(fmt.Sprintf(`job "p" {
  count = %d
  shell = "%s > o/${partition.index}; %s"
  output "o" {}
  publish {
    to     = "s3://lake/pub"
    direct = true
  }
  %s
}`, count, fill, more, settings))
}

// wantPublished checks that a run has published the large file of each committed attempt.
func (s *site) wantPublished(run string) {
	s.t.Helper()
	objects := s.Objects(s.t, "lake/pub/"+run+"/")
	var manifest publish.Manifest
	if err := json.Unmarshal([]byte(objects["manifest.json"]), &manifest); err != nil {
		s.t.Fatalf("%s: got %v, want a manifest", run, err)
	}
	for _, p := range s.cluster.Partitions(run) {
		name := fmt.Sprintf("%d/outputs/o/%d", manifest.Attempt, p.Index)
		if got := objects[name]; !isFill(got, string(sheaf.NewExecutionID(sheaf.RunID(run), p.Index, p.Attempt))+"\n") {
			s.t.Errorf("%s/%s: got %d bytes that begin with %.40q, want those of attempt %d", run, name, len(got), got, p.Attempt)
		}
	}
}

func isFill(content, line string) bool {
	return line != "" && content == strings.Repeat(line, objectBytes/len(line)+1)[:objectBytes]
}

// leftovers lists the parts and the pending uploads.
func (s *site) leftovers() []string {
	list := s.IncompleteUploads(s.t, "lake")
	for o := range s.Client(s.t).ListObjects(s.t.Context(), "lake", minio.ListObjectsOptions{Recursive: true}) {
		if strings.Contains(o.Key, "/.parts/") {
			list = append(list, o.Key)
		}
	}
	return list
}

func (s *site) awaitNoLeftovers() {
	s.t.Helper()
	if !harness.Eventually(time.Minute, func() bool { return len(s.leftovers()) == 0 }) {
		s.t.Fatalf("got %q, want no part and no pending upload", s.leftovers())
	}
}

// wantSent checks that a party has sent the bytes of so many outputs since the last call, and the others none.
func (s *site) wantSent(party *atomic.Int64, outputs int64) {
	s.t.Helper()
	for name, sum := range map[string]*atomic.Int64{"the lasting clients": &s.byLasting, "the pool": &s.byPool, "the user": &s.byUser} {
		want := int64(0)
		if sum == party {
			want = outputs
		}
		if got := sum.Swap(0) / objectBytes; got != want {
			s.t.Errorf("%s: got %d outputs sent to the bucket, want %d", name, got, want)
		}
	}
}

func TestDirect(t *testing.T) {
	t.Parallel()
	for name, drivers := range map[string]string{"lasting": `"exec"`, "pool": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, 1, drivers)
			senders := &s.byLasting
			if name == "pool" {
				s.addNode()
				senders = &s.byPool
			}
			s.checkCommand(senders)
			s.checkPublishing(senders)
			s.checkFailedRun(senders)
		})
	}
}

func (s *site) checkCommand(senders *atomic.Int64) {
	command := "agent run -on cluster -direct -resume -sweep i=1..4 -o 's3://lake/100%25' -- ': {i}; " + fill + " > {out}'"
	s.run(0, command)
	s.wantSent(senders, 4)
	s.awaitNoLeftovers()
	objects := s.Objects(s.t, "lake/100%/")
	if delete(objects, "results.csv"); len(objects) != 4 {
		s.t.Fatalf("got %d objects, want 4", len(objects))
	}
	run := string(s.cluster.Runs()[0].ID)
	s.cluster.WaitSuccess(run)
	s.run(0, fmt.Sprintf("agent job results -o back %s && [ $(find back -size %dc | wc -l) = 4 ]", run, objectBytes))
	s.run(0, command, "4 of 4")

	// The cluster never returns another object for an output.
	for name := range objects {
		s.Put(s.t, "lake/100%/"+name, strings.Repeat("x", objectBytes))
	}
	if p := s.start("agent job results -o again " + run); p.Wait() == nil || !strings.Contains(p.stderr.String(), "was replaced") {
		s.t.Errorf("got %s, want an error about the replaced objects", &p.stderr)
	}
}

func (s *site) checkPublishing(senders *atomic.Int64) {
	s.cluster.Submit("made", s.publishing(4, "echo small > o/small-${partition.index}", ""))
	s.cluster.WaitSuccess("made")
	s.wantPublished("made")
	s.wantSent(senders, 4)
	s.awaitNoLeftovers()
	s.run(0, fmt.Sprintf("agent job results -o made made && [ $(cat made/outputs/o/? | wc -c) = %d ]", 4*objectBytes))
	s.cluster.Submit("reader", fmt.Sprintf(`job "r" {
  count = 1
  input "in" { source = "job://made/o" }
  shell = "test $(cat in/? | wc -c) = %d"
}`, 4*objectBytes))
	s.cluster.WaitSuccess("reader")

	s.cluster.Submit("reduced", s.publishing(2, "true", `reduce "sum" {
    shell = "cat o/* | wc -c > sum/bytes"
    output "sum" {}
  }`))
	s.cluster.WaitSuccess("reduced")
	s.run(0, fmt.Sprint("agent job results -o reduced reduced && grep -x ", 2*objectBytes, " reduced/outputs/sum/bytes"))
	s.wantSent(senders, 2)
}

// checkFailedRun: a failed run keeps its parts for a retry, until it is deleted.
func (s *site) checkFailedRun(senders *atomic.Int64) {
	fixed := filepath.Join(s.home, "fixed")
	for _, run := range []string{"retried", "deleted"} {
		s.cluster.Submit(run, s.publishing(3, "[ ${partition.index} != 2 ] || { sleep 2; [ -e "+fixed+" ]; }", "retry { attempts = 1 }"))
		s.cluster.WaitRun(run, "it has failed", harness.Finished)
	}
	if got := s.leftovers(); len(got) != 4 {
		s.t.Fatalf("got %q, want the parts of 4 partitions", got)
	}
	s.run(0, "touch "+fixed+"; agent job retry retried && agent job delete deleted")
	s.cluster.WaitSuccess("retried")
	s.wantPublished("retried")
	s.wantSent(senders, 5)
	s.awaitNoLeftovers()
}

// TestDirectFallsBack: a node that cannot prove its access relays its outputs, and the user learns why.
func TestDirectFallsBack(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1, "")
	other := s3test.Start(t, "lake")
	for i, tt := range []struct{ access, want string }{
		{"", "does not allow writing"},
		{s3test.ClientBlock(t, other.URL.String()), "means another bucket"},
		{strings.Replace(s.clientBlock(s.endpoint), "writable", "server_side_encryption = \"AES256\"\nwritable", 1),
			"server_side_encryption"},
	} {
		s.config = s.writeConfig(tt.access)
		node, run := s.addNode(), fmt.Sprint("run", i)
		s.run(0, "agent run -on cluster -direct -sweep i=1..2 -o s3://lake/"+run+" -- ': {i}; "+fill+" > {out}'", tt.want)
		s.wantSent(&s.byUser, 2)
		s.cluster.Submit(run, s.publishing(2, "true", ""))
		if got := fmt.Sprint(s.cluster.WaitSuccess(run).Warnings); !strings.Contains(got, tt.want) {
			t.Errorf("got the warnings %s, want %q", got, tt.want)
		}
		s.wantPublished(run)
		s.wantSent(&s.byLasting, 2)
		if err := node.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	s.awaitNoLeftovers()
	if got := other.Objects(t, "lake"); len(got) > 0 {
		t.Errorf("got %d objects in the other bucket, want none", len(got))
	}
}

// TestPoolWithBucket: the nodes of a template with a bucket did not start.
func TestPoolWithBucket(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1, "")
	s.Put(t, "lake/in/a", strings.Repeat("x", objectBytes))
	p := s.run(0, `cat > pool.hcl <<'END'
pool "lab" {
  max  = 1
  idle = "2s"
  node {
    cores    = 1
    memory   = "1GiB"
    disk     = "1GiB"
    sources  = ["s3://lake"]
    writable = ["s3://lake"]
  }
  launcher "command" {
    start  = <<-SCRIPT
      umask 077; cat > token; printf %s "$SHEAF_JOIN_CONFIG" > node.hcl; echo $SHEAF_LAUNCH running > launches
      agent pool join -token-file token -config node.hcl $SHEAF_JOIN_ARGS >> launcher.log 2>&1 &
    SCRIPT
    list   = "[ ! -e launches ] || cat launches"
    cancel = "true"
  }
}
END
		agent pool apply pool.hcl; agent pool run lab 2>> launcher.log & trap 'kill $!; cat launcher.log >&2' EXIT
		timeout 60 agent run -on cluster -direct 's3://lake/in/*' -o s3://lake/out -- cp {} {out} || exit
		timeout 60 sh -c 'while agent node list | grep "lab.* ready"; do sleep 0.2; done'`)
	s.wantObjects("lake/out", s.Objects(t, "lake/in"))
	if strings.Contains(p.stderr.String(), "directly") {
		t.Errorf("got %s, want no warning", &p.stderr)
	}
}

// TestDirectVerifiesReusedObjects: a run has published an object that somebody had replaced, with the digest of the original.
func TestDirectVerifiesReusedObjects(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1, `"exec"`)
	job := s.publishing(1, "true", "reuse = true")
	s.cluster.Submit("one", job)
	s.cluster.WaitSuccess("one")
	s.Put(t, "lake/pub/one/1/outputs/o/0", strings.Repeat("x", objectBytes))
	s.cluster.Submit("two", job)
	s.cluster.WaitSuccess("two")
	s.wantPublished("two")
}

// TestDirectKeepsNamespacesApart: the deletion of a run has removed objects of a bucket that only another namespace may use.
func TestDirectKeepsNamespacesApart(t *testing.T) {
	t.Parallel()
	s := &site{user: newUser(t)}
	access := strings.Replace(s.clientBlock(s.endpoint), "writable", "namespaces = [\"team\"]\nwritable", 1)
	s.cluster = harness.StartCluster(t,
		harness.ClusterConfig{Insecure: true, Servers: 1, Clients: 1, ClientSettings: `drivers = ["exec"]` + access})
	s.Put(t, "lake/pub/r/7/outputs/x", "the team's")
	s.cluster.Submit("r", s.publishing(1, "true", ""))
	s.cluster.Servers[0].MustRun("job", "stop", "r")
	s.cluster.WaitRun("r", "it has ended", harness.Finished)
	s.cluster.Servers[0].MustRun("job", "delete", "r")
	if harness.Eventually(3*time.Second, func() bool { return len(s.Objects(t, "lake/pub/")) == 0 }) {
		t.Error("got the object deleted, want it kept")
	}
}

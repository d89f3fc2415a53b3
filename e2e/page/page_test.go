package page

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestPage drives the web page in a browser, against three servers that require tokens. e2e/page/tour.mjs has the steps.
func TestPage(t *testing.T) {
	t.Parallel()
	tour(t)
}

func TestPageInFirefox(t *testing.T) {
	t.Parallel()
	needs.Programs(t, "firefox-esr")
	tour(t, "FIREFOX=1")
}

func tour(t *testing.T, env ...string) {
	jobtest.NeedBrowser(t)
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 3, Clients: 1, ClientSettings: jobtest.ExecOnly, ACL: true})
	c.MustRetry(c.Servers[0], "namespace", "apply", "lab")
	token := func(namespace, level string) string {
		policy := filepath.Join(t.TempDir(), "policy.hcl")
		write(t, policy, fmt.Sprintf("namespace %q {\n policy = %q\n}\n", namespace, level))
		c.MustRetry(c.Servers[0], "acl", "policy", "apply", level, policy)
		r := c.Servers[0].Run("acl", "token", "create", "-policy", level, "-json")
		var created struct{ Secret string }
		if err := json.Unmarshal([]byte(r.Stdout), &created); err != nil || created.Secret == "" {
			t.Fatalf("create a token: %s%s", r.Stdout, r.Stderr)
		}
		return created.Secret
	}

	fixed := filepath.Join(t.TempDir(), "fixed")
	createPageRuns(c, fixed)

	jobtest.Browse(t, "tour.mjs", append(env, "PAGE="+c.Servers[1].Address, "TOKEN="+c.Token, "FIXED="+fixed,
		"READER="+token("default", "read"), "MEMBER="+token("lab", "write"), "PICTURES="+os.Getenv("SHEAF_PICTURES"))...)
}

// createPageRuns creates the runs and standing jobs that the tour visits. Some fail until the file fixed exists.
func createPageRuns(c *harness.Cluster, fixed string) {
	t, a := c.T, c.Servers[0]
	c.MustRetry(a, "quota", "apply", "-limit", "cores=64", "lab")
	c.MustRetry(a, "pool", "apply", jobspec(t, "pool \"spot\" {\n max = 5\n node {\n cores = 8\n memory = \"32GiB\"\n }\n}\n"))
	const (
		out    = "output \"out\" {\n path = \"/out\"\n}\n"
		yearly = "periodic {\n cron = \"30 2 29 2 *\"\n}\n"
		once   = "retry {\n attempts = 1\n}\n"
	)
	readerJob := func(job string) string {
		return fmt.Sprintf("input %q {\n source = \"job://%[1]s/out\"\n mount = \"/%[1]s\"\n}\n", job)
	}
	for _, job := range []string{
		jobtest.ShellJob("photos", 1,
			`for i in $(seq 0 119); do head -c $((i*i)) /dev/zero > $SHEAF_OUTPUT_OUT/$(printf IMG_%04d.heic $i); done`,
			yearly+out),
		jobtest.ShellJob("index", 1, "ls /photos > /out/names", readerJob("photos")+out+"trigger {\n on_change = [\"photos\"]\n}\n"),
		jobtest.ShellJob("album", 1, "true", readerJob("index")+readerJob("photos")+yearly),
		jobtest.ShellJob("backup", 1, "[ -e "+fixed+" ] || { echo the disk is not mounted >&2; exit 1; }",
			yearly+once+"parameter \"disk\" {\n default = \"a\"\n}\n"),
	} {
		c.MustRetry(a, "job", "run", jobspec(t, job))
	}
	c.MustRetry(a, "standing", "start", "photos")
	c.MustRetry(a, "job", "wait", "photos")
	a.Run("standing", "start", "backup")
	a.Run("job", "wait", "backup")

	// Names and texts with markup must stay text everywhere.
	c.MustRetry(a, "job", "run", "-id", "tables-1", jobspec(t, jobtest.ShellJob("tables", 5, `n=$SHEAF_PARTITION_INDEX; cd /files
		printf 'name,value\n<img src=x onerror=window.hacked=%d>,"a, b"\n' $n > "<b>$n & 'q\".csv"
		printf 'n;square\n%d;%d' $n $((n*n)) > /all/all.csv
		[ $n != 4 ] || { echo >> /all/all.csv; printf 'caf\351 au lait' > "$(printf 'caf\351\n\033%%41+#.txt')"
		echo '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"/>' > dot.svg; }`,
		"output \"files\" {\n path = \"/files\"\n}\noutput \"all\" {\n path = \"/all\"\n merge = \"concat\"\n header = 1\n}\n")))
	thumbnails := jobtest.ShellJob("thumbnails", 1, `f=$(ls /photos); [ -e `+fixed+` ] || case $SHEAF_PARTITION_INDEX in
		3) echo "cannot decode <i>$f</i>" >&2; exit 3;; 7) sleep 2;;
		4[012]) { seq -f 'decoding tile %g' 12; echo "OSError: $f is truncated"; } >&2; exit 4;; *) sleep 0.03;; esac`,
		readerJob("photos")+once+"split {\n glob = \"/*.heic\"\n batch_size = 1\n}\n")
	if r := a.Run("job", "run", "-id", "thumbnails-1",
		jobspec(t, strings.Replace(thumbnails, "count = 1", "", 1))); !strings.Contains(r.Stderr, "116 succeeded, 4 failed") {
		t.Fatal(r.Stderr)
	}
	c.MustRetry(a, "job", "run", "-id", "train-1", "-exec", "-sweep", "seed=1..4", "-cores", "1", "-memory", "256MiB", "--", "sh", "-c",
		`set -- 9 10 -1 NaN; shift $SHEAF_PARTITION_INDEX; printf '{"score": %s}\n' $1`)
}

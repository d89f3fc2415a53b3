package buckets

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// TestGoogle repeats the tests that need nothing of Amazon with gs://.
func TestGoogle(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T){
		"shapes": TestShapes, "out within the glob": TestOutWithinTheGlob, "replaced": TestReplacedObject,
		"prune again": TestPruneChecksAgain, "prune after failure": TestPruneAfterFailedUpload, "prune after edit": TestPruneAfterEdit,
		"prune needs 404": TestPruneNeeds404, "large": TestLargeObjectAndContentType, "done": TestDone, "consumed": TestConsumedItems,
		"interrupt": TestInterrupt, "ranges and parts": TestFaultsOfRangesAndParts, "nightly": TestNightlyInFreshHomes,
		"oracle": TestOracle, "pipeline": TestPipeline, "globs": TestGlobsAsInADirectory,
		"tables": TestTablesAndSharedObjects, "one object": TestErrorsOfOneObject,
		"direct": TestDirect, "direct histories": TestDirectHistories,
	} {
		t.Run(name, test)
	}
}

func TestAzureIsRejected(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	for _, args := range []string{"run 'az://c/*' -- true", "run -sweep i=1 -o abfss://c@a/x -- touch {out}",
		"run -rows az://c/t.csv -- true", "run -resume -with az://c/x -sweep i=1 -- true", "job run -local -o az://c/x -exec -- true"} {
		u.run(2, "agent "+args, "is in Azure Storage, which is not supported")
	}
}

// TestRejectedKeysStopTheRun: each of a million items failed on its own, after its retries.
func TestRejectedKeysStopTheRun(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	for i := range 300 {
		u.Put(t, fmt.Sprint("lake/in/", i), "x")
	}
	var reads atomic.Int32
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/lake/in/") {
			return false
		}
		isFirstItem := r.URL.Path == "/lake/in/0"
		if isFirstItem { // 64 are fetched ahead, so some finish behind it. Their stderr was never shown
			harness.Eventually(harness.Timeout, func() bool { return reads.Load() > 80 })
		}
		isRejected := isFirstItem || reads.Add(1) > 80
		if isRejected {
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
		}
		return isRejected
	})
	const command = "agent run -j 2 -resume 's3://lake/in/*' -- 'echo ran {/} >&2'"
	first := u.run(1, command, "your credentials have expired")
	if got := reads.Load(); got > 260 {
		t.Errorf("got %d requests, want the run to stop", got)
	}
	u.setInterceptor(nil)
	if got := len(first.ran()) + len(u.run(0, command).ran()); got < 300 {
		t.Errorf("got %d tasks in both runs, want one for each of 300 items", got)
	}
}

// TestUserCredentials: an expired login was blamed on an agent's configuration, and a pod's role was ignored.
func TestUserCredentials(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.Put(t, "lake/a", "x")
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/pod" {
			_, _ = fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": %q}`, s3test.Key, s3test.Secret)
		}
		return r.URL.Path == "/pod"
	})
	const withoutKeys, read = "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY; ", " agent run 's3://lake/a*' -- cat"
	u.run(0, withoutKeys+"AWS_CONTAINER_CREDENTIALS_FULL_URI="+u.endpoint+"/pod"+read)
	p := u.start(withoutKeys + `printf '%s\n' '[profile work]' sso_account_id=1 sso_role_name=r sso_region=us-east-1 \
		sso_start_url=x > config
		AWS_CONFIG_FILE=config AWS_PROFILE=work` + read)
	err := p.Wait()
	if err == nil || !strings.Contains(p.stderr.String(), "aws sso login") || strings.Contains(p.stderr.String(), "client") {
		t.Errorf("got %v and %s, want advice to log in", err, &p.stderr)
	}
}

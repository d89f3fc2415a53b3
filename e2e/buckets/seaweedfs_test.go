//go:build seaweedfs

package buckets

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

const (
	// A listing of days*logsPerDay objects is long enough to be divided into ranges.
	days, logsPerDay = 120, 96
	// trainingImages is more than a page, so that a listing skips the rest of their directory.
	trainingImages = 1100
	// flatFiles fill the pages that are listed sequentially, so that a listing meets its first directory only afterwards.
	flatFiles = 9000
	// putConcurrency hides the latency of the service.
	putConcurrency = 8
)

// seaweedScript serves the working directory with the program $0. SeaweedFS keeps its sockets in /tmp, so the script mounts that
// directory there. It opens the program first, which may be below /tmp too. The default ports are free in the suite's network namespace.
const seaweedScript = `exec 3< "$0"; mount --bind . /tmp; cd /tmp
exec /proc/self/fd/3 server -dir=/tmp -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false \
  -master.volumeSizeLimitMB=16 -volume.max=16 -s3 -s3.port=8333`

// startSeaweedFS starts a service with the bucket "lake". It stops when the test ends.
func startSeaweedFS(t *testing.T) *s3test.Service {
	t.Helper()
	program, err := exec.LookPath("weed")
	if err != nil {
		t.Fatalf("%v: run `make e2e-buckets`", err)
	}
	cmd := exec.Command("unshare", "--mount", "bash", "-ec", seaweedScript, program)
	cmd.Dir = harness.TempDir(t)
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=/tmp", "AWS_ACCESS_KEY_ID=" + s3test.Key, "AWS_SECRET_ACCESS_KEY=" + s3test.Secret}
	daemon := harness.StartDaemon(t, cmd)
	service := &s3test.Service{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:8333"}}
	harness.WaitFor(t, "SeaweedFS listens", func() bool {
		if !daemon.Running() {
			t.Fatalf("got %s, want SeaweedFS to run", daemon.State())
		}
		return service.IsListening()
	})
	client := service.Client(t)
	if err := client.MakeBucket(t.Context(), "lake", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "SeaweedFS has a volume", func() bool { return putKey(t.Context(), client, "ready") == nil })
	return service
}

// putKey writes an object that contains its key.
func putKey(ctx context.Context, client *minio.Client, key string) error {
	_, err := client.PutObject(ctx, "lake", key, strings.NewReader(key), int64(len(key)),
		minio.PutObjectOptions{DisableContentSha256: true})
	return err
}

// putKeys writes many objects. Unlike Service.Put, it reuses its connections.
func putKeys(t *testing.T, service *s3test.Service, keys []string) {
	t.Helper()
	client := service.Client(t)
	var wg sync.WaitGroup
	for batch := range slices.Chunk(keys, len(keys)/putConcurrency+1) {
		wg.Go(func() {
			for _, key := range batch {
				if err := putKey(t.Context(), client, key); err != nil {
					t.Errorf("put %s: %v", key, err)
					return
				}
			}
		})
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
}

// wantKeys checks that a script prints each of the keys once, and no other word.
func (u *user) wantKeys(script string, want []string) {
	u.t.Helper()
	checkKeys(u.t, "objects", strings.FieldsSeq(u.run(0, "set -o pipefail; "+script).stdout.String()), want)
}

// checkKeys compares long lists of keys in any order.
func checkKeys(t *testing.T, noun string, keys iter.Seq[string], want []string) {
	t.Helper()
	got := slices.Sorted(keys)
	if slices.Equal(got, slices.Sorted(slices.Values(want))) {
		return
	}
	missing := slices.DeleteFunc(slices.Clone(want), func(key string) bool {
		_, found := slices.BinarySearch(got, key)
		return found
	})
	t.Errorf("got %d %s, want %d; the first missing ones are %q", len(got), noun, len(want), missing[:min(len(missing), 3)])
}

// splitJob gets a prefix and a glob. It prints the content of each match.
const splitJob = `job "list" {
  input "in" { source = "s3://lake/%s/" }
  split {
    glob       = %q
    batch_size = 1000
  }
  shell = "find -L in -type f -exec awk 1 {} +"
}
`

// TestSeaweedFS: listings silently missed objects, and -prune deleted their outputs. SeaweedFS orders keys and compares start-after
// directory by directory, so train/0.jpg precedes train.csv.
func TestSeaweedFS(t *testing.T) {
	service := startSeaweedFS(t)
	var firstLogs, otherLogs, images []string
	for day := range days {
		firstLogs = append(firstLogs, fmt.Sprintf("logs/day=%03d/00.log", day))
		for i := 1; i < logsPerDay; i++ {
			otherLogs = append(otherLogs, fmt.Sprintf("logs/day=%03d/%02d.log", day, i))
		}
	}
	for i := range trainingImages {
		images = append(images, fmt.Sprintf("data/train/%d.jpg", i))
	}
	tables := []string{"data/test.csv", "data/train-old.csv", "data/train.csv", "data/val.csv"}

	// The items run while the listings are short. Other objects then make them long.
	const copyItems = `for glob in 'data/*.csv' 'logs/day=*/00.log'; do
		agent run -resume -prune "s3://lake/$glob" -o s3://lake/out/${glob%%/*} -- 'echo ran {/} >&2; cp {} {out}' || exit
	done`
	u, items := newServiceUser(t, service), slices.Concat(tables, firstLogs)
	putKeys(t, service, items)
	u.run(0, copyItems)
	checkKeys(t, "outputs", maps.Keys(u.Objects(t, "lake/out/")), items)
	putKeys(t, service, slices.Concat(otherLogs, images))
	u.wantRan(u.run(0, copyItems))
	checkKeys(t, "outputs after -prune", maps.Keys(u.Objects(t, "lake/out/")), items)

	var mixed []string
	for i := range flatFiles {
		mixed = append(mixed, fmt.Sprintf("mixed/a%04d", i))
	}
	for _, key := range slices.Concat(tables, images, otherLogs[:3000]) {
		mixed = append(mixed, "mixed/"+key)
	}
	putKeys(t, service, mixed)

	for _, c := range []struct {
		name, prefix, glob string
		want               []string
	}{
		{"all logs", "logs", "day=*/*.log", slices.Concat(firstLogs, otherLogs)},
		{"first logs", "logs", "**/00.log", firstLogs},
		{"files before directories", "mixed", "**", mixed},
		{"tables", "data", "*.csv", tables},
		{"tables and images", "data", "**", slices.Concat(tables, images)},
	} {
		t.Run("command/"+c.name, func(t *testing.T) {
			script := fmt.Sprintf(`agent run -resume -dry-run 's3://lake/%s/%s' -- cat {} | tr -d "'" | sed -n 's|^cat s3://lake/||p'`,
				c.prefix, c.glob)
			newServiceUser(t, service).wantKeys(script, c.want)
		})
		t.Run("split/"+c.name, func(t *testing.T) {
			u := newServiceUser(t, service)
			harness.WriteFile(t, filepath.Join(u.dir, "list.hcl"), fmt.Sprintf(splitJob, c.prefix, c.glob))
			u.wantKeys("agent run list.hcl", c.want)
		})
	}
}

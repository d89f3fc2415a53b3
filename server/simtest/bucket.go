package simtest

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// bucket is the storage to which runs publish. It also knows which objects may exist, and checks after every change
// that readers find complete results.
type bucket struct {
	w            *world
	objects      map[string]object
	uploads      map[int]upload
	changes      int
	sealed       map[string]string // digests of the sealed results to publish, by run and attempt
	sweeps       int               // unfinished sweeps of deleted runs
	unresponsive bool              // requests have no effect
}

// object is the content of a name, and the coroutine that wrote it.
type object struct {
	data    string
	version string
	writer  *client
	boot    int
}

// upload is an upload in progress.
type upload struct {
	name   string
	writer *coroutine
}

func newBucket(w *world) *bucket {
	return &bucket{w: w, objects: map[string]object{}, uploads: map[int]upload{}, sealed: map[string]string{}}
}

func (b *bucket) begin(name string, writer *coroutine) int {
	b.changes++
	b.uploads[b.changes] = upload{name, writer}
	return b.changes
}

func (b *bucket) complete(n int, data string) error {
	u, ok := b.uploads[n]
	if !ok { // it was aborted or completed before
		return errNoResponse
	}
	delete(b.uploads, n)
	b.put(u.name, data, u.writer)
	return nil
}

func (b *bucket) put(name, data string, writer *coroutine) {
	b.changes++
	b.objects[name] = object{data, strconv.Itoa(b.changes), writer.c, writer.boot}
	b.checkPublished(name)
}

func (b *bucket) remove(name string) {
	delete(b.objects, name)
	b.checkPublished(name)
}

// replace puts a manifest. The manifest must be of a sealed result, and must not replace a later one.
func (b *bucket) replace(name, data, version string, writer *coroutine) error {
	current := b.objects[name]
	if current.version != version {
		return publish.ErrVersionMismatch
	}
	m := parseManifest(data)
	if previous := parseManifest(current.data); previous.Generation > m.Generation || previous.Generation == m.Generation &&
		previous.Attempt >= m.Attempt {
		b.w.fail("the manifest of %s goes from %+v to %+v", m.Run, previous, m)
	}
	if b.sealed[attemptKey(string(m.Run), m.Attempt)] != m.Result {
		b.w.fail("the manifest of %s is put, but its result is not sealed: %+v", m.Run, m)
	}
	b.put(name, data, writer)
	b.w.out.Published++
	return nil
}

func parseManifest(data string) (m publish.Manifest) {
	if data != "" {
		if err := json.Unmarshal([]byte(data), &m); err != nil {
			panic(err)
		}
	}
	return m
}

func attemptKey(run string, attempt uint32) string { return fmt.Sprintf("%s/%d", run, attempt) }

// published returns the manifest of a run, if there is one.
func (b *bucket) published(run string) (m publish.Manifest, ok bool) {
	x, ok := b.objects[run+"/"+publish.ManifestName]
	return parseManifest(x.data), ok
}

// checkPublished checks the published result of the run to which an object belongs: every file in its manifest must exist in
// full.
func (b *bucket) checkPublished(name string) {
	run, _, _ := strings.Cut(name, "/")
	m, ok := b.published(run)
	if !ok {
		return
	}
	list, ok := b.objects[run+"/"+m.List]
	if !ok || digest(list.data) != m.ListSHA256 || !strings.HasPrefix(m.List, strconv.Itoa(int(m.Attempt))+"/") {
		b.w.fail("after a change of %s the manifest of %s names a list that is not there: %+v", name, run, m)
	}
	var f publish.File
	if err := json.Unmarshal([]byte(list.data), &f); err != nil {
		b.w.fail("the list of %s is %q: %v", run, list.data, err)
	}
	if file, ok := b.objects[run+"/"+f.Name]; !ok || digest(file.data) != f.SHA256 || file.data != content(run, m.Attempt, m.Result) {
		b.w.fail("after a change of %s a file of the result of %s is %q: %+v of %+v", name, run, file.data, f, m)
	}
}

// content returns the content of the one file that an attempt publishes.
func content(run string, attempt uint32, result string) string {
	return fmt.Sprintf("%s of %s by attempt %d\n", result, run, attempt)
}

func digest(data string) string {
	sum := sha256.Sum256([]byte(data))
	return hex.EncodeToString(sum[:])
}

// compare checks that every result that is published according to the log can be read.
func (b *bucket) compare(run *state.Run) {
	if _, ok := b.published(string(run.ID)); !ok && run.Result.Published {
		b.w.fail("run %s is published, but has no manifest", run.ID)
	}
	if run.Status == sheaf.RunSucceeded && run.Job.Publish != nil && run.Result.Sealed && !run.Result.Published {
		b.w.fail("run %s has succeeded unpublished", run.ID)
	}
}

// sweep deletes the remains of a deleted run's merges, through one client after another, until it succeeds.
func (b *bucket) sweep(run sheaf.RunID) {
	w, done := b.w, false
	b.sweeps++
	var attempt func()
	attempt = func() {
		if done {
			return
		}
		w.after(w.between(2000, 4000), attempt)
		c := w.randomClient()
		if !c.alive || c.partitioned {
			return
		}
		c.do(nil, sweepFunc(run), func(err error) {
			if err == nil && !done {
				done = true
				b.sweeps--
			}
		})
	}
	attempt()
}

// final checks the remaining objects. Each must be named in a manifest, or be due for deletion with its run, or come
// from a client that was disconnected when its run was deleted and crashed before it could clean up.
func (b *bucket) final() {
	snap := b.w.snap()
	checkLeftover := func(name, kind string, writer *client, boot int) {
		run, rest, _ := strings.Cut(name, "/")
		if m, ok := b.published(run); ok &&
			(rest == publish.ManifestName || kind == "" && strings.HasPrefix(rest, strconv.Itoa(int(m.Attempt))+"/")) {
			return
		}
		switch r := snap.Run(sheaf.RunID(run)); {
		case r != nil && r.Unpublished() == "":
			b.w.fail("%s%s is left, and nobody will delete it", kind, path.Clean(name))
		case r == nil && writer.boot == boot:
			b.w.fail("%s%s is left of a run that is deleted", kind, name)
		}
	}
	for name, x := range b.objects {
		checkLeftover(name, "", x.writer, x.boot)
	}
	for _, u := range b.uploads {
		checkLeftover(u.name, "an upload of ", u.writer.c, u.writer.boot)
	}
}

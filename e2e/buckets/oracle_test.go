package buckets

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// daily writes two objects for each item.
const daily = `exec agent run -q -resume -prune 's3://lake/in/**/*.txt' -o s3://lake/out -- \
	'echo ran {/} >&2; tr a-z A-Z < {} > {out}; wc -c < {} > {out}.size'`

// history is a model of a bucket that a daily job and other writers change.
type history struct {
	*user
	random  *rand.Rand
	serial  int
	items   map[string]string
	foreign map[string]string // what others have written below -o, and the job has not replaced
	due     map[string]bool   // the items that have to run
	isExact bool              // no run was disturbed since the last complete one
	// unrecorded has the outputs that a killed run has uploaded.
	unrecorded map[string]bool
	// replaced has the names of the objects of others that the job has replaced, by their contents.
	replaced map[string]string
	// copied likewise has all that a run may have copied aside: a disturbed one may end before its upload.
	copied map[string]string
}

// TestOracle: after any history of changes, kills and errors, -resume -prune leaves the objects of a run from nothing and those of other
// writers, with copies of those that it has replaced. Without disturbances it runs exactly the items that have changed.
func TestOracle(t *testing.T) {
	t.Parallel()
	for seed := range harness.Scale[uint64](2, 100) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			h := &history{user: newUser(t), random: seeded.Rand(seed, 0), items: map[string]string{},
				foreign: map[string]string{}, due: map[string]bool{}, unrecorded: map[string]bool{}, isExact: true,
				replaced: map[string]string{}, copied: map[string]string{}}
			for range 12 {
				h.addItem()
			}
			for day := range 8 {
				switch day % 4 {
				case 0, 2:
					h.runDisturbed()
					h.change()
				case 1:
					h.runDisturbed()
				}
				h.runAndCompare()
				h.change()
			}
		})
	}
}

func (h *history) newText() string {
	h.serial++
	return fmt.Sprintf("text %03d", h.serial) // of equal size, so only ETags differ
}

func (h *history) addItem() { h.putItem(fmt.Sprintf("day=%d/%03d.txt", h.random.IntN(3), h.serial)) }

func (h *history) putItem(name string) {
	h.items[name], h.due[name] = h.newText(), true
	h.Put(h.t, "lake/in/"+name, h.items[name])
}

func (h *history) putForeign(name string) {
	h.foreign[name] = h.newText()
	h.Put(h.t, "lake/out/"+name, h.foreign[name])
}

func (h *history) change() {
	for range 5 {
		names := slices.Sorted(maps.Keys(h.items))
		name := names[h.random.IntN(len(names))]
		switch h.random.IntN(7) {
		case 0, 1:
			h.addItem()
		case 2:
			h.putItem(name)
		case 3:
			if h.random.IntN(2) == 0 { // -prune must not take it for the job's
				h.putForeign(name)
			}
			h.Delete(h.t, "lake/in/"+name)
			delete(h.items, name)
			delete(h.due, name)
			h.addItem()
		case 4:
			h.Delete(h.t, "lake/out/"+name+".size")
			h.due[name] = true
		case 5:
			h.putForeign(name)
			h.due[name] = true
		case 6:
			h.putForeign(fmt.Sprintf("day=0/other-%d", h.serial))
		}
	}
}

// runDisturbed runs the job while the service fails some requests. At a random one it kills the command, before or after the request has
// taken effect, or denies all further uploads.
func (h *history) runDisturbed() {
	var mu sync.Mutex
	var requests sync.WaitGroup
	random, forward := seeded.Rand(h.random.Uint64(), 0), h.Forwarder()
	left, kind, isDead := 1+random.IntN(3*len(h.due)+4), random.IntN(3), false
	uploaded := map[string]bool{}
	noteUpload := func(r *http.Request) {
		if isUpload(r, "/lake/out/") {
			uploaded[strings.TrimPrefix(r.URL.Path, "/lake/out/")] = true
		}
	}
	p := h.command(daily)
	mu.Lock() // until the process exists
	h.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		left--
		switch {
		case isDead:
			return deny(w)
		case left <= 0 && kind == 0 && isUpload(r, "/"):
			return deny(w)
		case left == 0 && kind > 0:
			if kind == 2 {
				noteUpload(r)
				forward.ServeHTTP(httptest.NewRecorder(), r)
			}
			isDead = true
			_ = p.Process.Kill() // it waits for this response
		case random.IntN(12) == 0:
			w.WriteHeader([]int{http.StatusInternalServerError, http.StatusServiceUnavailable}[random.IntN(2)])
		default:
			noteUpload(r)
			requests.Add(1)
			mu.Unlock()
			defer mu.Lock()
			defer requests.Done()
			forward.ServeHTTP(w, r)
		}
		return true
	})
	err := p.Start()
	if mu.Unlock(); err != nil {
		h.t.Fatal(err)
	}
	_ = p.Wait() // any outcome will do
	mu.Lock()
	isDead = true
	mu.Unlock()
	requests.Wait()
	h.setInterceptor(nil)
	h.isExact = false
	if p.ProcessState.ExitCode() < 0 {
		maps.Copy(h.unrecorded, uploaded)
	}
	objects := h.Objects(h.t, "lake/out/")
	for name, content := range h.foreign {
		if h.due[name] {
			h.copied[content] = name
		}
		if uploaded[name] && objects[name] != content {
			h.noteReplaced(name)
		}
	}
}

func (h *history) noteReplaced(name string) {
	if content, ok := h.foreign[name]; ok {
		h.replaced[content], h.copied[content] = name, name
		delete(h.foreign, name)
	}
}

// checkCopies checks that the job has copied aside all that it has replaced of others, and nothing of its own. It returns the copies.
func (h *history) checkCopies() map[string]string {
	copies, missing := map[string]string{}, maps.Clone(h.replaced)
	for path, content := range h.Objects(h.t, "lake/out/") {
		if rest, isCopy := strings.CutPrefix(path, ".sheaf-kept-files/"); isCopy {
			if _, name, _ := strings.Cut(rest, "/"); h.copied[content] != name {
				h.t.Fatalf("got the copy %s with %q, want only copies of %q", path, content, h.copied)
			}
			copies[path] = content
			delete(missing, content)
		}
	}
	if len(missing) > 0 {
		h.t.Fatalf("got the copies %q, want also those of %q", copies, missing)
	}
	return copies
}

func (h *history) runAndCompare() {
	p := h.run(0, daily)
	var due []string
	for name := range h.due {
		due = append(due, name[strings.IndexByte(name, '/')+1:])
	}
	slices.Sort(due)
	if h.isExact {
		h.wantRan(p, due...)
	} else if slices.ContainsFunc(p.ran(), func(name string) bool { return !slices.Contains(due, name) }) {
		h.t.Fatalf("got tasks for %q, want only some of %q", p.ran(), due)
	}
	want := map[string]string{}
	for name, content := range h.items {
		h.noteReplaced(name)
		want[name], want[name+".size"] = strings.ToUpper(content), fmt.Sprintln(len(content))
		delete(h.unrecorded, name)
		delete(h.unrecorded, name+".size")
	}
	for name, content := range h.Objects(h.t, "lake/out/") {
		if h.unrecorded[name] {
			want[name] = content
		}
	}
	maps.Copy(want, h.foreign)
	maps.Copy(want, h.checkCopies())
	h.wantObjects("lake/out/", want)
	h.wantClean()
	clear(h.due)
	h.isExact = true
}

package s3

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// randomKeys returns keys in order, with directories in directories, keys that are prefixes of others, and characters
// on both sides of the slash.
func randomKeys(r *rand.Rand, n int) []string {
	names := []string{"a", "b", "a-", "a.", "a0", "é", "\U0010FFFF", "~", " ", "aa", "x&y", "z+%2F", `"q"`, "<"}
	deep, wide := 1+r.IntN(5), 1+r.IntN(len(names))
	var keys []string
	for range n {
		var key strings.Builder
		for range r.IntN(deep) {
			key.WriteString(names[r.IntN(wide)] + "/")
		}
		if r.IntN(20) > 0 { // else it marks a directory
			key.WriteString(names[r.IntN(len(names))] + strings.Repeat("1", r.IntN(4)))
		}
		if key.Len() > 0 {
			keys = append(keys, key.String())
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// quirks are the ways in which services differ.
type quirks struct {
	maxKeys      int  // keys in a page
	noDelimiter  bool // the service ignores it
	noStartAfter bool // the service ignores start-after
	partial      bool // a group is listed as long as some of its keys follow start-after
}

func randomQuirks(r *rand.Rand) quirks {
	return quirks{maxKeys: 2 + r.IntN(40), noDelimiter: r.IntN(5) == 0, noStartAfter: r.IntN(8) == 0, partial: r.IntN(2) == 0}
}

// list responds to a request for some sorted keys, as S3 does.
func (q quirks) list(keys []string, prefix, delimiter, after, token string) page {
	var p page
	if q.noStartAfter {
		after = ""
	}
	after = max(after, token)
	for i, _ := slices.BinarySearch(keys, prefix); i < len(keys) && strings.HasPrefix(keys[i], prefix); i++ {
		o := objectInfo{key: keys[i], etag: "e"}
		if dir, _, below := strings.Cut(keys[i][len(prefix):], "/"); delimiter != "" && !q.noDelimiter && below {
			o = objectInfo{key: prefix + dir + "/", isPrefix: true}
			if len(p.objects) > 0 && p.objects[len(p.objects)-1] == o {
				continue
			}
		}
		if o.key <= after && (!o.isPrefix || !q.partial || o.key <= token || keys[i] <= after) {
			continue
		}
		if p.truncated = len(p.objects) == q.maxKeys; p.truncated {
			break
		}
		p.objects = append(p.objects, o)
	}
	return p
}

// TestRanges checks that a plan lists each key once and in order, whatever the keys are, wherever pages end, and in
// whatever order they come.
func TestRanges(t *testing.T) {
	ranges := 0
	for seed := range uint64(1500) {
		r := seeded.Rand(seed, 0)
		keys := randomKeys(r, 1+r.IntN(600))
		q := randomQuirks(r)
		hidden := map[string]bool{}
		excluded := func(key string) (string, bool) {
			for i := range key {
				if key[i] == '/' && hidden[key[:i+1]] {
					return key[:i+1], true
				}
			}
			return "", false
		}
		for _, k := range keys {
			if i := strings.IndexByte(k, '/'); i >= 0 && r.IntN(100) == 0 {
				hidden[k[:i+1+strings.IndexByte(k[i+1:]+"/", '/')]+"/"] = true
			}
		}
		first := q.list(keys, "", "", "", "")
		got := slices.Clone(first.objects)
		if first.truncated {
			p := newRangePlanner("", first.objects, 1+r.IntN(60), excluded)
			var inFlight []*rangeTask
			requests := 0
			for done := false; !done; {
				for len(inFlight) < 8 {
					task := p.next()
					if task == nil {
						break
					}
					inFlight = append(inFlight, task)
				}
				if requests++; requests > 20*len(keys)+100 {
					t.Fatalf("seed %d, %+v: got %d requests for %d keys with %d tasks left, want at most 20 per key",
						seed, q, requests, len(keys), len(p.tasks))
				}
				var task *rangeTask
				if task, done = p.popReady(); task != nil {
					if errors.Is(task.err, errNoStartAfter) && q.noStartAfter {
						break // the listing continues page by page
					}
					if task.err != nil {
						t.Fatalf("seed %d: got %v, want no error", seed, task.err)
					}
					got = append(got, task.page...)
					ranges++
					continue
				}
				if len(inFlight) > 0 {
					i := r.IntN(len(inFlight))
					task := inFlight[i]
					inFlight = slices.Delete(inFlight, i, i+1)
					delimiter := ""
					if task.delimited {
						delimiter = "/"
					}
					p.complete(task, q.list(keys, task.prefix, delimiter, task.after, ""))
				}
			}
			if q.noStartAfter {
				keys = keys[:min(len(keys), len(got))]
				if len(hidden) > 0 {
					continue
				}
			}
		}
		want := slices.DeleteFunc(slices.Clone(keys), func(k string) bool { _, skip := excluded(k); return skip })
		var listed []string
		for _, o := range got {
			if _, skip := excluded(o.key); !skip {
				listed = append(listed, o.key)
			}
		}
		if !slices.Equal(listed, want) {
			t.Fatalf("seed %d, %+v: listed %q, want %q", seed, q, listed, want)
		}
		if !slices.IsSortedFunc(got, func(a, b objectInfo) int { return strings.Compare(a.key, b.key) }) {
			t.Fatalf("seed %d: got unsorted keys, want them sorted", seed)
		}
	}
	if ranges < 5000 {
		t.Errorf("got %d ranges, want at least 5000", ranges)
	}
}

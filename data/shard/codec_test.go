package shard

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

type testManifest struct {
	chunks [][]byte
	index  []Extent
}

// writeManifest encodes views and checks the invariants of every manifest.
func writeManifest(t interface {
	Helper()
	Fatalf(string, ...any)
}, views []View) testManifest {
	t.Helper()
	var out testManifest
	root := sha256.New()
	started := 0
	w := NewWriter(func(c Chunk) error {
		if c.Seq != len(out.chunks) || c.First != started || len(c.Data) > MaxChunk || len(c.Data) == 0 {
			t.Fatalf("chunk %d: got seq %d, first %d, %d bytes, want first %d and at most MaxChunk bytes",
				len(out.chunks), c.Seq, c.First, len(c.Data), started)
		}
		started += c.Count
		out.chunks, out.index = append(out.chunks, c.Data), append(out.index, Extent{c.First, c.Count})
		sum := sha256.Sum256(c.Data)
		root.Write(sum[:])
		return nil
	})
	for i := range views {
		if err := w.Add(&views[i]); err != nil {
			t.Fatalf("shard %d: %v", i, err)
		}
	}
	n, sum, err := w.Close()
	if err != nil || n != len(out.chunks) || !bytes.Equal(sum[:], root.Sum(nil)) || started != len(views) {
		t.Fatalf("got %d chunks, %d of %d partitions, root %x, %v, want all that was written", n, started, len(views), sum, err)
	}
	return out
}

func (w testManifest) read(first, count int) ([]sheaf.Shard, error) {
	from, to := Select(w.index, first, count)
	return Decode(w.chunks[from:to], first, count)
}

func toShards(views []View) []sheaf.Shard {
	out := make([]sheaf.Shard, len(views))
	for i := range views {
		out[i] = views[i].Shard()
	}
	return out
}

func drawViews(t *rapid.T) []View {
	views := make([]View, rapid.IntRange(1, 20).Draw(t, "shards"))
	long := rapid.IntRange(0, 3).Draw(t, "long") == 0
	tuples := rapid.Bool().Draw(t, "tuples")
	name := rapid.SampledFrom([]string{"/in/a", "/in/ab", "/in/b/c.txt", "/in/b/d.txt", "/", "\xff\xfe", "/in/\n", "aaaa", "aaa"})
	for i := range views {
		v := &views[i]
		v.Index, v.Key = i, rapid.SampledFrom([]string{"", "k", "key", "\xff"}).Draw(t, "key")
		for range rapid.IntRange(1, 6).Draw(t, "atoms") {
			a := Atom{Path: name.Draw(t, "path"), Input: rapid.SampledFrom([]string{"", "one", "two"}).Draw(t, "input"),
				Size: rapid.Int64Min(0).Draw(t, "size") >> 8}
			if long {
				a.Path += noise(rapid.IntRange(0, maxPath-100).Draw(t, "length"), len(v.Atoms)+7*i)
			}
			switch rapid.IntRange(0, 3).Draw(t, "identity") {
			case 0:
				a.Tag = "etag:" + strings.Repeat("x", rapid.IntRange(0, 40).Draw(t, "tag"))
			case 1:
				a.Dir, a.Tag = true, unpackTree(bytes.Repeat([]byte{byte(i)}, 32))
			case 2:
				a.Tag = treePrefix + "no digest"
			default:
				a.MTime = rapid.Int64().Draw(t, "mtime")
			}
			v.Atoms = append(v.Atoms, a)
			v.Bytes += a.Size
			if tuples && len(v.Atoms)%2 == 0 {
				v.Ends = append(v.Ends, int32(len(v.Atoms)))
			}
		}
		if n := int32(len(v.Atoms)); v.Ends != nil && v.Ends[len(v.Ends)-1] != n {
			v.Ends = append(v.Ends, n)
		}
	}
	return views
}

// noise returns incompressible text, determined by the seed.
func noise(n, seed int) string {
	b := make([]byte, 0, n+sha256.Size)
	for i := 0; len(b) < n; i++ {
		sum := sha256.Sum256(fmt.Append(nil, seed, i))
		b = append(b, sum[:]...)
	}
	return string(b[:n])
}

func TestManifestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		views := drawViews(t)
		want, w := toShards(views), writeManifest(t, views)
		first := rapid.IntRange(0, len(views)-1).Draw(t, "first")
		count := rapid.IntRange(1, len(views)-first).Draw(t, "count")
		got, err := w.read(first, count)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, want[first:first+count]) {
			t.Fatalf("partitions %d+%d:\n got %v\nwant %v", first, count, got, want[first:first+count])
		}
		if _, err := w.read(first, len(views)-first+1); !errors.Is(err, errCorrupt) {
			t.Fatalf("one partition too many: got %v, want errCorrupt", err)
		}
	})
}

// TestLargeShards checks shards that span many chunks, next to small ones.
func TestLargeShards(t *testing.T) {
	var views []View
	for i, atoms := range []int{1, 20_000, 1, 1, 9_000, 9_000, 2} {
		v := View{Index: i, Key: fmt.Sprint("group", i)}
		for n := range atoms {
			v.Atoms = append(v.Atoms,
				Atom{Path: fmt.Sprintf("/in/%d/%s", i, noise(12, n)), Input: "in", Size: int64(n), MTime: int64(n * n)})
			v.Bytes += int64(n)
		}
		views = append(views, v)
	}
	want, w := toShards(views), writeManifest(t, views)
	if len(w.chunks) < 10 {
		t.Fatalf("got %d chunks, want at least 10", len(w.chunks))
	}
	for first := range views {
		for count := 1; first+count <= len(views); count++ {
			got, err := w.read(first, count)
			if err != nil {
				t.Fatalf("partitions %d+%d: %v", first, count, err)
			}
			if !reflect.DeepEqual(got, want[first:first+count]) {
				t.Fatalf("partitions %d+%d: got other shards, want those written", first, count)
			}
		}
	}
	from, to := Select(w.index, 1, 1)
	if _, err := Decode(w.chunks[from:to-1], 1, 1); !errors.Is(err, errCorrupt) {
		t.Fatalf("the last chunk of a shard is missing: got %v, want errCorrupt", err)
	}
	if _, err := Decode(append(w.chunks[from:to-2:to-2], w.chunks[to-1]), 1, 1); !errors.Is(err, errCorrupt) {
		t.Fatalf("a chunk in the middle of a shard is missing: got %v, want errCorrupt", err)
	}
}

func TestManifestIsSmall(t *testing.T) {
	entries := regularTree(20, 1000)
	var views []View
	for i := range entries {
		if e := &entries[i]; e.Kind == sheaf.EntryFile {
			views = append(views, View{Index: len(views), Atoms: []Atom{{Path: e.Path, Input: "in", Size: e.Size, MTime: e.MTime}}})
		}
	}
	size := 0
	for _, c := range writeManifest(t, views).chunks {
		size += len(c)
	}
	if per := float64(size) / float64(len(views)); per > 8 {
		t.Fatalf("got %.1f bytes per file, want at most 8", per)
	}
}

func TestTooLongNames(t *testing.T) {
	for _, v := range []View{
		{Atoms: []Atom{{Path: "/" + strings.Repeat("a", maxPath)}}},
		{Atoms: []Atom{{Path: "/a", Tag: strings.Repeat("a", maxTag+1)}}},
		{Key: strings.Repeat("a", maxPath+1), Atoms: []Atom{{Path: "/a"}}},
	} {
		if err := NewWriter(func(Chunk) error { return nil }).Add(&v); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("got %v, want Invalid", err)
		}
	}
}

func TestExpansionIsBounded(t *testing.T) {
	var views []View
	for i := range 2000 {
		views = append(views, View{Index: i, Atoms: []Atom{{Path: "/" + strings.Repeat("a", maxPath-10) + fmt.Sprint(i), Input: "in"}}})
	}
	w := writeManifest(t, views)
	if len(w.chunks) < 2 {
		t.Fatal("got one chunk for 48 MB of paths, want several")
	}
	if got, err := w.read(1234, 1); err != nil || got[0].Data[0].Atoms[0].Path != views[1234].Atoms[0].Path {
		t.Fatal(err)
	}
}

func TestBitFlipsAreDetected(t *testing.T) {
	chunk := writeManifest(t,
		[]View{{Atoms: []Atom{{Path: "/in/" + strings.Repeat("a", 300), Input: "in", Size: 5, MTime: math.MaxInt64}}}}).
		chunks[0]
	for i := range chunk {
		bad := bytes.Clone(chunk)
		bad[i] ^= 0x10
		if got, err := Decode([][]byte{bad}, 0, 1); err == nil && !reflect.DeepEqual(got, mustDecode(t, chunk)) {
			t.Errorf("byte %d of %d flipped: got %+v, want an error or the original", i, len(chunk), got)
		}
	}
}

func mustDecode(t *testing.T, chunk []byte) []sheaf.Shard {
	t.Helper()
	s, err := Decode([][]byte{chunk}, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func FuzzDecode(f *testing.F) {
	views := []View{
		{Key: "a", Atoms: []Atom{{Path: "/in/a1", Input: "in", Size: 1, MTime: 5}, {Path: "/in/a2", Input: "in", Tag: "etag:x"}}},
		{Index: 1, Key: "ab", Ends: []int32{2},
			Atoms: []Atom{{Path: "/in/d", Dir: true, Tag: unpackTree(make([]byte, 32))}, {Path: "/x/\xff", Input: "two"}}},
	}
	for _, c := range writeManifest(f, views).chunks {
		raw, err := decoder().DecodeAll(c[1:], nil)
		if c[0] == packedRaw {
			raw, err = c[1:], nil
		}
		if err != nil {
			f.Fatal(err)
		}
		f.Add(c, 0, 2)
		f.Add(append([]byte{packedRaw}, raw...), 1, 1)
	}
	f.Fuzz(func(t *testing.T, data []byte, first, count int) {
		if first < 0 || first > 1<<24 || count < 0 || count > 1<<24 {
			return
		}
		var views []View
		err := Scan([][]byte{data}, first, count, func(v *View) error {
			c := *v
			c.Atoms, c.Index = append([]Atom(nil), v.Atoms...), len(views)
			c.Ends = append([]int32(nil), v.Ends...)
			views = append(views, c)
			return nil
		})
		if err != nil || len(views) == 0 {
			return
		}
		got, err := writeManifest(t, views).read(0, len(views))
		if err != nil || !reflect.DeepEqual(got, toShards(views)) {
			t.Fatalf("after a round trip: got %v,\n%v\nwant\n%v", err, got, toShards(views))
		}
	})
}

// TestFingerprints checks that fingerprints depend only on the input of a partition, not on its position, and that
// chunks contain them.
func TestFingerprints(t *testing.T) {
	job := &sheaf.Job{Split: &sheaf.Split{}, Inputs: []sheaf.Input{{Name: "one", Source: "file:///a"}, {Name: "two", Source: "file:///b"}}}
	rapid.Check(t, func(t *rapid.T) {
		views := drawViews(t)
		prints := NewFingerprinter(job)
		var chunks [][]byte
		var index []Extent
		w := NewWriter(func(c Chunk) error {
			chunks, index = append(chunks, c.Data), append(index, Extent{c.First, c.Count})
			return nil
		})
		w.Prints = prints
		for i := range views {
			if err := w.Add(&views[i]); err != nil {
				t.Fatal(err)
			}
		}
		if _, _, err := w.Close(); err != nil {
			t.Fatal(err)
		}
		got, err := Decode(chunks, 0, len(views))
		if err != nil || !reflect.DeepEqual(got, toShards(views)) {
			t.Fatalf("with fingerprints: got %v, %v, want %v", got, err, toShards(views))
		}
		var all []Fingerprint
		for i, c := range chunks {
			first, prints, err := Fingerprints(c)
			if err != nil || len(prints) != index[i].Count || len(prints) > 0 && first != len(all) {
				t.Fatalf("chunk %d: got %d fingerprints from %d on, %v, want those of its partitions", i, len(prints), first, err)
			}
			all = append(all, prints...)
		}
		if err := Scan(chunks, 0, len(views), func(v *View) error {
			if v.Print != all[v.Index] || v.Print != prints.Fingerprint(v) {
				return fmt.Errorf("partition %d reads as %x, written was %x, made again %x",
					v.Index, v.Print, all[v.Index], prints.Fingerprint(v))
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for i := range views {
			for j := range views {
				a, b := views[i], views[j]
				a.Index, b.Index, a.Bytes, b.Bytes = 0, 0, 0, 0
				if (all[i] == all[j]) != reflect.DeepEqual(a, b) {
					t.Fatalf("got the fingerprints %x and %x for %+v and %+v, want them equal only for equal shards", all[i], all[j], a, b)
				}
			}
		}
	})
}

// TestFingerprintsAreStable checks fixed values: fingerprints must stay comparable with those of earlier runs.
func TestFingerprintsAreStable(t *testing.T) {
	v := &View{Index: 3,
		Atoms: []Atom{{Path: "/in/a", Input: "in", Size: 5, MTime: 7}, {Path: "/in/b", Input: "in", Size: 5, Tag: "sha256:00"}}}
	job := &sheaf.Job{Split: &sheaf.Split{}, Inputs: []sheaf.Input{{Name: "in", Source: "file:///a"}}}
	first := NewFingerprinter(job).Fingerprint(v)
	if got := fmt.Sprintf("%x", first); got != "b9451701755b9b0ce754d6b42100d477" {
		t.Errorf("got the fingerprint %s, want that of earlier releases", got)
	}
	for name, change := range map[string]func(v *View, j *sheaf.Job){
		"size":         func(v *View, _ *sheaf.Job) { v.Atoms[0].Size++ },
		"time":         func(v *View, _ *sheaf.Job) { v.Atoms[0].MTime++ },
		"identity":     func(v *View, _ *sheaf.Job) { v.Atoms[1].Tag = "sha256:01" },
		"path":         func(v *View, _ *sheaf.Job) { v.Atoms[1].Path = "/in/c" },
		"order":        func(v *View, _ *sheaf.Job) { slices.Reverse(v.Atoms) },
		"key":          func(v *View, _ *sheaf.Job) { v.Key = "k" },
		"data":         func(v *View, _ *sheaf.Job) { v.Ends = []int32{2} },
		"source":       func(_ *View, j *sheaf.Job) { j.Inputs[0].Source = "file:///b" },
		"is told":      func(_ *View, j *sheaf.Job) { j.Task.Env = map[string]string{"I": "${partition.index}"} },
		"another atom": func(v *View, _ *sheaf.Job) { v.Atoms = append(v.Atoms, Atom{Path: "/in/d", Input: "in"}) },
	} {
		w := *v
		w.Atoms = slices.Clone(v.Atoms)
		j := *job
		j.Inputs = slices.Clone(job.Inputs)
		change(&w, &j)
		if NewFingerprinter(&j).Fingerprint(&w) == first {
			t.Errorf("another %s: got the same fingerprint, want another", name)
		}
	}
	v.Index = 4
	if NewFingerprinter(job).Fingerprint(v) != first {
		t.Error("another index that the task does not read: got another fingerprint, want the same")
	}
	reported := &sheaf.Job{Split: job.Split, Inputs: job.Inputs, Task: sheaf.Task{Env: map[string]string{"I": "${partition.index}"}}}
	fourth := NewFingerprinter(reported).Fingerprint(v)
	v.Index = 3
	if NewFingerprinter(reported).Fingerprint(v) == fourth {
		t.Error("another index that the task reads: got the same fingerprint, want another")
	}
}

// TestFingerprintsOfCounts checks jobs without a split, where the fingerprint depends on the partition's index and
// the count.
func TestFingerprintsOfCounts(t *testing.T) {
	v := &View{Index: 3, Atoms: []Atom{{Path: "/in", Input: "in", Dir: true, Size: 5, Tag: "sha256:00"}}}
	job := &sheaf.Job{Count: 9, Inputs: []sheaf.Input{{Name: "in", Source: "file:///a"}}}
	first := NewFingerprinter(job).Fingerprint(v)
	if got := fmt.Sprintf("%x", first); got != "55a25b998e1f114f92fe4347c33ffe7d" {
		t.Errorf("got the fingerprint %s, want that of earlier releases", got)
	}
	more := *job
	more.Count = 10
	if NewFingerprinter(&more).Fingerprint(v) == first {
		t.Error("another count: got the same fingerprint, want another")
	}
	v.Index = 4
	if NewFingerprinter(job).Fingerprint(v) == first {
		t.Error("another index: got the same fingerprint, want another")
	}
}

// TestFingerprintsOfResults checks that results of two runs of a job count as equal if their digests are equal.
func TestFingerprintsOfResults(t *testing.T) {
	fingerprint := func(source, tag string) Fingerprint {
		job := &sheaf.Job{Split: &sheaf.Split{}, Inputs: []sheaf.Input{{Name: "in", Source: source}}}
		return NewFingerprinter(job).Fingerprint(&View{Atoms: []Atom{{Path: "/in/d", Input: "in", Dir: true, Size: 5, Tag: tag}}})
	}
	first := fingerprint("job://run-1/out", "sha256:00")
	if fingerprint("job://run-2/out", "sha256:00") != first {
		t.Error("the same files from another run: got another fingerprint, want the same")
	}
	for _, other := range []Fingerprint{fingerprint("job://run-1/out", "sha256:01"), fingerprint("job://run-1/other", "sha256:00"),
		fingerprint("file:///out", "sha256:00")} {
		if other == first {
			t.Error("other files: got the same fingerprint, want another")
		}
	}
}

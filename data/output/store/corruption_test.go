package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// newSmallStore creates a store with two batches of three records each, one of them with a log in a separate file. It returns
// the run's directory.
func newSmallStore(t *testing.T, clean bool) (dir string) {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "store-small")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := open(t, dir)
	r := run(t, s)
	for batch := range 2 {
		for p := range 3 {
			out := fmt.Sprintf("log of %d", p)
			if p == 2 {
				out = strings.Repeat("0123456789abcdef", InlineLog/16+4)
			}
			add(t, r, record(p, uint32(batch+1)), out, "")
		}
		must(t, s.Sync())
	}
	must(t, r.Ack([]Key{{0, 2}, {1, 1}}))
	if clean {
		must(t, s.Close())
	} else {
		crash(s)
	}
	return dir
}

func copyTree(t *testing.T, from string) string {
	t.Helper()
	to, err := os.MkdirTemp("/dev/shm", "store-copy")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(to) })
	must(t, os.CopyFS(to, os.DirFS(from)))
	return to
}

// countIntact counts the records that are read without an error. It fails if one of them has wrong content.
func countIntact(t *testing.T, s *Store, detail string) (n int) {
	t.Helper()
	r := run(t, s)
	for p := range 3 {
		for attempt := uint32(1); attempt <= 2; attempt++ {
			got, err := r.Record(p, attempt)
			if err != nil {
				var corruption *Corruption
				if !errors.As(err, &corruption) && sheaf.ClassOf(err) != sheaf.NotFound {
					t.Fatalf("%s: record %d.%d: %v", detail, p, attempt, err)
				}
				continue
			}
			if got.Message != record(p, attempt).Message || got.Digest != record(p, attempt).Digest ||
				string(got.Manifest) != "not empty\n" {
				t.Fatalf("%s: record %d.%d: got %+v, want it unchanged", detail, p, attempt, got)
			}
			lr, err := r.OpenLog(nil, p, attempt, false, false) //nolint:staticcheck // nothing waits without follow
			if err != nil {
				var corruption *Corruption
				if !errors.As(err, &corruption) {
					t.Fatalf("%s: log %d.%d: %v", detail, p, attempt, err)
				}
				continue
			}
			lr.Close()
			n++
		}
	}
	return n
}

func files(t *testing.T, dir string) (names []string) {
	t.Helper()
	must(t, filepath.WalkDir(filepath.Join(dir, "runs"), func(p string, d os.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			names = append(names, strings.TrimPrefix(p, dir+"/"))
		}
		return err
	}))
	return names
}

// TestEveryFlippedByteIsReported flips each byte of each file in a closed store.
func TestEveryFlippedByteIsReported(t *testing.T) {
	dir := newSmallStore(t, true)
	for _, name := range files(t, dir) {
		orig, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		step := 1
		if strings.HasSuffix(name, ".out") {
			step = 97 // one checksum covers the file, so any byte represents the others
		}
		if strings.HasSuffix(name, "/index") {
			orig = orig[:entryLen*4] // the rest is preallocated space
		}
		for i := 0; i < len(orig); i += step {
			detail := fmt.Sprintf("%s byte %d", name, i)
			fresh := copyTree(t, dir)
			path := filepath.Join(fresh, name)
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			must(t, err)
			_, err = f.WriteAt([]byte{orig[i] ^ 0x10}, int64(i))
			must(t, err)
			f.Close()
			s := open(t, fresh)
			n := countIntact(t, s, detail)
			must(t, s.Unacked(func(sheaf.RunID, Record) error { return nil }))
			reported := false
			for _, d := range s.Corruptions() {
				reported = reported || d.File == path
			}
			if !reported {
				t.Errorf("%s: got corruption %v, want this file", detail, s.Corruptions())
			}
			if min := 3; n < min && !strings.Contains(name, "seg-") || n < 0 {
				t.Errorf("%s: got %d records, want at least 3", detail, n)
			}
			must(t, s.Close())
			os.RemoveAll(fresh)
		}
	}
}

// TestTornTail truncates the last segment at every byte, as a crash may.
func TestTornTail(t *testing.T) {
	dir := newSmallStore(t, false)
	seg := filepath.Join("runs", "run-1", "seg-00000001")
	st, err := os.Stat(filepath.Join(dir, seg))
	must(t, err)
	before := 0
	for cut := int64(0); cut <= st.Size(); cut++ {
		fresh := copyTree(t, dir)
		must(t, os.Truncate(filepath.Join(fresh, seg), cut))
		// The crash may have destroyed the index too.
		if cut%2 == 0 {
			os.Remove(filepath.Join(fresh, "runs", "run-1", "index"))
		}
		s := open(t, fresh)
		n := countIntact(t, s, fmt.Sprintf("cut at %d", cut))
		if n < before {
			t.Fatalf("cut at %d: got %d records, want at least the %d of a byte less", cut, n, before)
		}
		before = n
		if cut%2 == 0 && len(s.Corruptions()) > 0 {
			t.Fatalf("cut at %d: got corruption %v, want none", cut, s.Corruptions())
		}
		// The store still accepts records.
		add(t, run(t, s), record(0, 9), "", "")
		must(t, s.Sync())
		must(t, s.Close())
		s = open(t, fresh)
		if got, err := run(t, s).Record(0, 0); err != nil || got.Attempt != 9 {
			t.Fatalf("cut at %d: got %+v (%v), want the next record", cut, got, err)
		}
		if again := countIntact(t, s, "reopened"); again != n {
			t.Fatalf("cut at %d: had %d records, got %d after a restart, want the same", cut, n, again)
		}
		must(t, s.Close())
		os.RemoveAll(fresh)
	}
	if before != 6 {
		t.Errorf("whole file: got %d records, want 6", before)
	}
}

// TestCorruptionBeforeTheTail checks corruption before the last batch. That data was synced, so it cannot be a torn write:
// the store reports it and keeps the records that follow.
func TestCorruptionBeforeTheTail(t *testing.T) {
	dir := newSmallStore(t, false)
	path := filepath.Join(dir, "runs", "run-1", "seg-00000001")
	b, err := os.ReadFile(path)
	must(t, err)
	pos := segmentHeaderLen + headerLen + int(readHeader(b[segmentHeaderLen:]).length) // the second record
	b[pos+4] ^= 0xff                                                                   // its length
	must(t, os.WriteFile(path, b, 0o600))
	s := open(t, dir)
	if n := countIntact(t, s, "corrupt"); n != 5 {
		t.Errorf("got %d records, want 5", n)
	}
	d := s.Corruptions()
	if len(d) == 0 || d[0].File != path || d[0].Offset != int64(pos) {
		t.Errorf("got corruption %v, want %s at %d", d, path, pos)
	}
	must(t, s.Close())
}

func TestTruncatedFilesAreReported(t *testing.T) {
	dir := newSmallStore(t, true)
	for _, name := range files(t, dir) {
		fresh := copyTree(t, dir)
		path := filepath.Join(fresh, name)
		st, err := os.Stat(path)
		must(t, err)
		must(t, os.Truncate(path, st.Size()/2))
		s := open(t, fresh)
		countIntact(t, s, name)
		reported := false
		for _, d := range s.Corruptions() {
			reported = reported || d.File == path
		}
		if !reported {
			t.Errorf("%s: got corruption %v, want this file", name, s.Corruptions())
		}
		must(t, s.Close())
	}
}

func FuzzDecodePayload(f *testing.F) {
	rec := record(3, 2)
	b := appendRecord(nil, &rec, &logPart{size: 5, inline: []byte("hello")},
		&logPart{size: 1 << 20, dropped: 1 << 10, head: 9, file: true, crc: 7})
	f.Add(b[headerLen:])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := decodePayload(b)
		if err != nil {
			return
		}
		again := appendRecord(nil, &d.rec, &d.stdout, &d.stderr)
		e, err := decodePayload(again[headerLen:])
		if err != nil {
			t.Fatalf("%x does not round-trip: %v", b, err)
		}
		if fmt.Sprint(e) != fmt.Sprint(d) {
			t.Fatalf("%+v: got %+v after a round trip, want it unchanged", d, e)
		}
	})
}

// FuzzOpenSegment opens runs with arbitrary data in their segment.
func FuzzOpenSegment(f *testing.F) {
	f.Add([]byte(segmentMagic), uint16(0))
	f.Add(make([]byte, 100), uint16(40))
	f.Fuzz(func(t *testing.T, junk []byte, pos uint16) {
		dir, err := os.MkdirTemp("/dev/shm", "store-fuzz")
		must(t, err)
		defer os.RemoveAll(dir)
		s := open(t, dir)
		add(t, run(t, s), record(1, 1), "x", "")
		must(t, s.Sync())
		crash(s)
		name := filepath.Join(dir, "runs", "run-1", "seg-00000001")
		g, err := os.OpenFile(name, os.O_RDWR, 0)
		must(t, err)
		_, err = g.WriteAt(junk, int64(pos))
		must(t, err)
		g.Close()
		os.Remove(filepath.Join(dir, "runs", "run-1", "index"))
		s = open(t, dir)
		r := run(t, s)
		if rec, err := r.Record(1, 1); err == nil && rec.Message != record(1, 1).Message {
			t.Fatalf("got %+v, want the original record or an error", rec)
		}
		add(t, r, record(2, 1), "", "")
		must(t, s.Sync())
		if _, err := r.Record(2, 1); err != nil {
			t.Fatalf("the next record: %v", err)
		}
		must(t, s.Close())
	})
}

// A power failure left the space of a new index without its header, and that was logged as corruption.
func TestUnsyncedIndexIsRebuilt(t *testing.T) {
	dir := newSmallStore(t, false)
	for _, name := range files(t, dir) {
		if strings.HasSuffix(name, "/index") {
			must(t, os.WriteFile(filepath.Join(dir, name), make([]byte, reserveLen), 0o600))
		}
	}
	s := open(t, dir)
	defer s.Close()
	if n := countIntact(t, s, "without a header"); n != 6 || len(s.Corruptions()) > 0 {
		t.Errorf("got %d records and the corruption %v, want 6 and none", n, s.Corruptions())
	}
}

// A power failure left the size of a new segment without its content. It must not be reported later either, when another follows it.
func TestUnsyncedSegmentIsDropped(t *testing.T) {
	for _, size := range []int{0, segmentHeaderLen, 4096} {
		dir := newSmallStore(t, false)
		must(t, os.WriteFile(segmentName(filepath.Join(dir, "runs", "run-1"), 2), make([]byte, size), 0o600))
		for attempt := range uint32(2) {
			s := open(t, dir)
			if n := countIntact(t, s, "unsynced"); n != 6 || len(s.Corruptions()) > 0 {
				t.Errorf("%d bytes: got %d records and the corruption %v, want 6 and none", size, n, s.Corruptions())
			}
			add(t, run(t, s), record(7, attempt+1), "", "")
			must(t, s.Sync())
			crash(s)
		}
	}
}

func TestBlankHeaderOfSyncedSegmentIsReported(t *testing.T) {
	dir := newSmallStore(t, true)
	path := segmentName(filepath.Join(dir, "runs", "run-1"), 1)
	must(t, os.WriteFile(path, make([]byte, 4096), 0o600))
	s := open(t, dir)
	defer s.Close()
	countIntact(t, s, "blank")
	if d := s.Corruptions(); len(d) == 0 || d[0].File != path {
		t.Errorf("got the corruption %v, want that of %s", d, path)
	}
}

// The index shows that a segment was durable, although no watermark covers it.
func TestBlankHeaderOfIndexedSegmentIsReported(t *testing.T) {
	for _, zeros := range []int{segmentHeaderLen, 4096} {
		dir := newSmallStore(t, false)
		path := segmentName(filepath.Join(dir, "runs", "run-1"), 1)
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		must(t, err)
		_, err = f.Write(make([]byte, zeros))
		must(t, errors.Join(err, f.Close()))
		s := open(t, dir)
		r := run(t, s)
		add(t, r, record(0, 3), "", "")
		must(t, s.Sync())
		if d := s.Corruptions(); len(d) == 0 || d[0].File != path {
			t.Errorf("%d zeros: got the corruption %v, want that of %s", zeros, d, path)
		}
		if got, err := r.Record(0, 3); err != nil || got.Attempt != 3 {
			t.Errorf("%d zeros: got attempt %d (%v), want the next record", zeros, got.Attempt, err)
		}
		must(t, s.Close())
	}
}

// TestHeaderWithoutItsZero: a header that had lost a last byte of zero was valid, so the next record began within it, and was lost.
func TestHeaderWithoutItsZero(t *testing.T) {
	dir := t.TempDir()
	for n := uint32(1); ; n++ {
		seg, err := createSegment(dir, n)
		must(t, err)
		var last [1]byte
		_, err = seg.f.ReadAt(last[:], segmentHeaderLen-1)
		must(t, errors.Join(err, seg.f.Truncate(segmentHeaderLen-1), seg.f.Close()))
		if last[0] != 0 {
			continue
		}
		if seg, err = openSegment(dir, n, true); !errors.As(err, new(*Corruption)) {
			t.Errorf("got %+v and %v, want no valid header", seg, err)
		}
		return
	}
}

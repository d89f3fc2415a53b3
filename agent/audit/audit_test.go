package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// opened opens a log whose clock stands still until the test moves it.
func opened(t *testing.T, file string, most int64) (*Log, *time.Time, *bytes.Buffer) {
	t.Helper()
	var said bytes.Buffer
	l, err := Open(Config{File: file, MaxSize: most, Logger: slog.New(slog.NewTextHandler(&said, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	now := time.Unix(1000, 0)
	l.now = func() time.Time { return now }
	return l, &now, &said
}

// read returns the records of a file, which must consist of whole lines of JSON.
func read(t *testing.T, file string) (all []Record) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var r Record
		if err := json.Unmarshal([]byte(line), &r); err != nil || !strings.HasSuffix(line, "\n") {
			t.Fatalf("%s has the line %q: %v", file, line, err)
		}
		all = append(all, r)
	}
	return all
}

// TestTextStaysInItsLine: text of callers can neither start a record nor control the terminal of its reader.
func TestTextStaysInItsLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sub", "audit.log")
	l, _, _ := opened(t, file, LeastSize)
	forged := "x\",\"result\":\"done\"}\n{\"object\":\"y\"}\r\u2028\u009b31m\x1b[2J\u202eevil\x00\xff"
	l.Write(Record{Result: Done, Object: forged, TokenName: forged, Via: []string{forged}, Code: strings.Repeat("é", maxText)})
	got := read(t, file)
	if len(got) != 1 || got[0].Object != strings.ToValidUTF8(forged, "\ufffd") || got[0].TokenName != got[0].Object ||
		len(got[0].Code) > maxText+len("…") {
		t.Errorf("read %+v", got)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if s := strings.TrimSuffix(string(b), "\n"); strings.ContainsAny(s, "\n\r\u2028\u009b\x1b\u202e\x00") {
		t.Errorf("control characters in %q", s)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has mode %v, %v", info.Mode(), err)
	}
}

// TestSize: the files stay below the limit together, and hold the newest records without a gap.
func TestSize(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "audit.log")
	l, _, _ := opened(t, file, 40_000)
	const records = 1000
	for i := range records {
		l.Write(Record{Result: Done, Object: fmt.Sprint(i)})
	}
	total := int64(0)
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			t.Fatal(err)
		}
		total += info.Size()
	}
	if total > 40_000 || total < 30_000-1000 || len(entries) != files {
		t.Errorf("%d files with %d bytes", len(entries), total)
	}
	var all []Record
	for i := files - 1; i > 0; i-- {
		all = append(all, read(t, fmt.Sprint(file, ".", i))...)
	}
	all = append(all, read(t, file)...)
	for i, r := range all {
		if want := fmt.Sprint(records - len(all) + i); r.Object != want {
			t.Fatalf("record %d of %d is %s, want %s", i, len(all), r.Object, want)
		}
	}
}

// TestRefusedRequestsAreLimited: a flood of requests without rights is counted, and leaves room for what others do.
func TestRefusedRequestsAreLimited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	l, now, _ := opened(t, file, LeastSize)
	for range 5_000 {
		l.Write(Record{Result: Refused, Token: "known"})
		l.Write(Record{Result: Failed})
	}
	l.Write(Record{Result: Failed, Token: "known"})
	*now = now.Add(refusedPause)
	l.Write(Record{Result: Refused})
	l.Write(Record{Result: Refused})
	got := read(t, file)
	if len(got) != refusedBurst+2 || got[refusedBurst].Omitted != 10_000-refusedBurst || got[refusedBurst+1].Result != Refused ||
		got[refusedBurst+1].Omitted != 0 {
		t.Errorf("%d records, the last two are %+v", len(got), got[len(got)-2:])
	}
}

// TestOpenAgain: a line that a crash has cut does not damage the next one, and a log that was moved away starts anew.
func TestOpenAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(file, []byte(`{"object":"cut`), 0o644); err != nil {
		t.Fatal(err)
	}
	l, _, _ := opened(t, file, LeastSize)
	l.Write(Record{Object: "one"})
	b, err := os.ReadFile(file)
	if err != nil || !strings.HasPrefix(string(b), "{\"object\":\"cut\n{") {
		t.Errorf("%q, %v", b, err)
	}
	if err := os.Rename(file, file+".moved"); err != nil {
		t.Fatal(err)
	}
	l.Write(Record{Object: "two"})
	if got := read(t, file); len(got) != 1 || got[0].Object != "two" {
		t.Errorf("the new file has %+v", got)
	}
	if info, err := os.Stat(file + ".moved"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("an existing file has mode %v, %v", info.Mode(), err)
	}
}

// TestFullDisk: while the disk is full, records go to the agent's log, and no part of a line stays in the file.
func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Fatalf("mount a small disk: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	file, ballast := filepath.Join(dir, "audit.log"), filepath.Join(dir, "ballast")
	l, _, said := opened(t, file, LeastSize)
	l.Write(Record{Object: "before"})
	f, err := os.Create(ballast)
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	f.Close()
	for range 50 { // the rest of the file's last page, and more
		l.Write(Record{Object: "during"})
	}
	written, lost := l.Stats()
	if lost == 0 || written+lost != 51 || uint64(len(read(t, file))) != written {
		t.Errorf("%d records written, %d lost, %d in the file", written, lost, len(read(t, file)))
	}
	if n := strings.Count(said.String(), `\"object\":\"during\"`); uint64(n) != lost {
		t.Errorf("the agent's log has %d of %d lost records", n, lost)
	}
	if n := strings.Count(said.String(), "level=ERROR"); n != 1 {
		t.Errorf("%d errors for one full disk", n)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	l.Write(Record{Object: "after"})
	if got := read(t, file); got[len(got)-1].Object != "after" || !strings.Contains(said.String(), "written again") {
		t.Errorf("after the disk has room, the last record is %+v", got[len(got)-1])
	}
	l.Close()
}

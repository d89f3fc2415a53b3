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

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// openLog opens a log with a fake clock.
func openLog(t *testing.T, file string, maxSize int64) (*Log, *time.Time, *bytes.Buffer) {
	t.Helper()
	var agentLog bytes.Buffer
	l, err := Open(Config{File: file, MaxSize: maxSize, Logger: slog.New(slog.NewTextHandler(&agentLog, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	now := time.Unix(1000, 0)
	l.now = func() time.Time { return now }
	return l, &now, &agentLog
}

// readRecords returns the records of a file, which must consist of whole lines of JSON.
func readRecords(t *testing.T, file string) (all []Record) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var r Record
		if err := json.Unmarshal([]byte(line), &r); err != nil || !strings.HasSuffix(line, "\n") {
			t.Fatalf("%s: got line %q (%v), want a complete JSON record", file, line, err)
		}
		all = append(all, r)
	}
	return all
}

// TestRecordIsOneLine: text of callers can neither start a record nor control the terminal of its reader.
func TestRecordIsOneLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sub", "audit.log")
	l, _, _ := openLog(t, file, MinSize)
	forged := "x\",\"result\":\"done\"}\n{\"object\":\"y\"}\r\u2028\u009b31m\x1b[2J\u202eevil\x00\xff"
	l.Write(Record{Result: Done, Object: forged, TokenName: forged, Via: []string{forged}, Code: strings.Repeat("é", maxStringLen)})
	got := readRecords(t, file)
	if len(got) != 1 || got[0].Object != strings.ToValidUTF8(forged, "\ufffd") || got[0].TokenName != got[0].Object ||
		len(got[0].Code) > maxStringLen+len("…") {
		t.Errorf("got %+v, want one record with the strings intact or truncated", got)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if s := strings.TrimSuffix(string(b), "\n"); strings.ContainsAny(s, "\n\r\u2028\u009b\x1b\u202e\x00") {
		t.Errorf("got %q, want no control characters", s)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got mode %v, %v, want 0600", info.Mode(), err)
	}
}

// TestSize: the files stay below the limit together, and hold the newest records without a gap.
func TestSize(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "audit.log")
	l, _, _ := openLog(t, file, 40_000)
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
	if total > 40_000 || total < 30_000-1000 || len(entries) != numFiles {
		t.Errorf("got %d files with %d bytes, want 4 with 29,000 to 40,000", len(entries), total)
	}
	var all []Record
	for i := numFiles - 1; i > 0; i-- {
		all = append(all, readRecords(t, fmt.Sprint(file, ".", i))...)
	}
	all = append(all, readRecords(t, file)...)
	for i, r := range all {
		if want := fmt.Sprint(records - len(all) + i); r.Object != want {
			t.Fatalf("record %d of %d: got %s, want %s", i, len(all), r.Object, want)
		}
	}
}

// TestRejectedRequestsAreRateLimited: a flood of requests without permissions is counted, and does not displace other records.
func TestRejectedRequestsAreRateLimited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	l, now, _ := openLog(t, file, MinSize)
	for range 5_000 {
		l.Write(Record{Result: Rejected, Token: "known"})
		l.Write(Record{Result: Failed})
	}
	l.Write(Record{Result: Failed, Token: "known"})
	*now = now.Add(rejectedInterval)
	l.Write(Record{Result: Rejected})
	l.Write(Record{Result: Rejected})
	got := readRecords(t, file)
	if len(got) != rejectedBurst+2 || got[rejectedBurst].Omitted != 10_000-rejectedBurst || got[rejectedBurst+1].Result != Rejected ||
		got[rejectedBurst+1].Omitted != 0 {
		t.Errorf("got %d records ending in %+v, want the burst, then a count of the omitted ones", len(got), got[len(got)-2:])
	}
}

// TestReopen: a line that a crash has truncated does not corrupt the next one, and a log that was moved away starts anew.
func TestReopen(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(file, []byte(`{"object":"cut`), 0o644); err != nil {
		t.Fatal(err)
	}
	l, _, _ := openLog(t, file, MinSize)
	l.Write(Record{Object: "one"})
	b, err := os.ReadFile(file)
	if err != nil || !strings.HasPrefix(string(b), "{\"object\":\"cut\n{") {
		t.Errorf("got %q, %v, want the truncated line terminated", b, err)
	}
	if err := os.Rename(file, file+".moved"); err != nil {
		t.Fatal(err)
	}
	l.Write(Record{Object: "two"})
	if got := readRecords(t, file); len(got) != 1 || got[0].Object != "two" {
		t.Errorf("new file: got %+v, want only the second record", got)
	}
	if info, err := os.Stat(file + ".moved"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("existing file: got mode %v, %v, want 0600", info.Mode(), err)
	}
}

// TestFullDisk: while the disk is full, records go to the agent's log, and no part of a line stays in the file.
func TestFullDisk(t *testing.T) {
	needs.Root(t)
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
	l, _, agentLog := openLog(t, file, MinSize)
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
	if lost == 0 || written+lost != 51 || uint64(len(readRecords(t, file))) != written {
		t.Errorf("got %d records written, %d lost, %d in the file, want 51 in all, and the written ones in the file",
			written, lost, len(readRecords(t, file)))
	}
	if n := strings.Count(agentLog.String(), `\"object\":\"during\"`); uint64(n) != lost {
		t.Errorf("got %d lost records in the agent's log, want %d", n, lost)
	}
	if n := strings.Count(agentLog.String(), "level=ERROR"); n != 1 {
		t.Errorf("got %d errors for one full disk, want 1", n)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	l.Write(Record{Object: "after"})
	if got := readRecords(t, file); got[len(got)-1].Object != "after" || !strings.Contains(agentLog.String(), "written again") {
		t.Errorf("after freeing space: got last record %+v, want the new one", got[len(got)-1])
	}
	l.Close()
}

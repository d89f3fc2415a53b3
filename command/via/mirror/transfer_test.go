package mirror

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestInterruptedTransferContinues(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	content := strings.Repeat("0123456", 100_000)
	if err := os.WriteFile(filepath.Join(from, "f"), []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
	source := must(List(from, Rules{}, "")).Listing["f"]
	transfer := func(limit int) (sent int, err error) {
		var wire bytes.Buffer
		s := NewStream(&wire)
		part := Part{"f", source, must(List(to, Rules{}, "")).Partials.Take("f", source)}
		if err := errors.Join(NewTree(from, nil).Send(s, part), s.Flush()); err != nil {
			t.Fatal(err)
		}
		sent = wire.Len()
		wire.Truncate(min(limit, sent))
		arrival, err := NewTree(to, nil).Fetch(s, "f", Stat{})
		if err == nil {
			err = NewTree(to, nil).Commit("f", &arrival, Stat{})
		}
		return sent, err
	}
	if _, err := transfer(600_000); !errors.Is(err, io.EOF) || len(must(List(to, Rules{}, "")).Listing) > 0 {
		t.Fatalf("got %v, want the end of the stream and no file", err)
	}
	if sent, err := transfer(len(content)); err != nil || sent > 101_000 {
		t.Fatalf("got %d bytes and %v, want only the rest", sent, err)
	}
	scan := must(List(to, Rules{}, ""))
	if string(must(os.ReadFile(filepath.Join(to, "f")))) != content || !isAlike(scan.Listing["f"], source) || len(scan.Partials) > 0 {
		t.Errorf("got %v and %v, want only the whole file as %v", scan.Listing, scan.Partials, source)
	}
}

// TestPartialOfOtherContent: a write through mmap changes nothing that names the partial file.
func TestPartialOfOtherContent(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	err := os.WriteFile(filepath.Join(from, "f"), []byte("final"), 0o600)
	source := must(List(from, Rules{}, "")).Listing["f"]
	s := NewStream(new(bytes.Buffer))
	err = errors.Join(err, os.WriteFile(filepath.Join(to, partialPath("f", source)), []byte("ea"), 0o600),
		NewTree(from, nil).Send(s, Part{"f", source, 2}), s.Flush())
	if err != nil {
		t.Fatal(err)
	}
	_, err = must(NewTree(to, nil).Receive(s, "f", Stat{}))()
	if left := must(os.ReadDir(to)); err == nil || len(left) > 0 {
		t.Errorf("got %v and %v, want an error and no file", err, left)
	}
}

func TestLogOutlastsDamage(t *testing.T) {
	log := &Log{Path: filepath.Join(t.TempDir(), "manifest")}
	r := Record{Here: Stat{Kind: Link, Target: "\xff"}, Fetched: true}
	set := func(p string, r Record) {
		log.Set(p, r)
		if err := log.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	set("kept", r)
	set("removed", r)
	set("removed", Record{})
	set("torn", r)
	if err := os.Truncate(log.Path, must(os.Stat(log.Path)).Size()-1); err != nil {
		t.Fatal(err)
	}
	must(log.Read())
	set("later", r)
	if got, want := must(log.Read()), (Manifest{"kept": r, "later": r}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzLog(f *testing.F) {
	f.Add(appendFrame(nil, Manifest{"a": {Fetched: true}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, _, _ := decodeLog(data)
		if again, _, damaged := decodeLog(appendFrame(nil, m)); damaged > 0 || !maps.Equal(m, again) {
			t.Errorf("got %v, want %v", again, m)
		}
	})
}

package workerproc

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestParseReply(t *testing.T) {
	for line, want := range map[string]*Reply{
		`{"id":"a","exit_code":0}`:                           {},
		`{"exit_code": 0, "id": "a", "error": null, "x": 1}`: {},
		`{"id":"a","exit_code":7,"error":"no"}` + "\r":       {7, "no"},
		`{"id":"a","exit_code":0,"error":"no"}`:              {1, "no"},
		`{"id":"a","error":"no"}`:                            {1, "no"},
		`{"id":"a"}`:                                         nil,
		`{"id":"a","exit_code":null}`:                        nil,
		`{"id":"a","exit_code":256}`:                         nil,
		`{"id":"a","exit_code":-1}`:                          nil,
		`{"id":"a","exit_code":"0"}`:                         nil,
		`{"id":"b","exit_code":0}`:                           nil,
		`{"id":"a","exit_code":0} more`:                      nil,
		`{"ready":1}`:                                        nil,
		`null`:                                               nil,
	} {
		if got, err := parseReply([]byte(line), "a"); (err == nil) != (want != nil) || err == nil && got != *want {
			t.Errorf("%s: got %+v, %v, want %+v", line, got, err, want)
		}
	}
}

// FuzzLines: the lines do not depend on how the bytes arrive, and only a well-formed reply to the request is a success.
func FuzzLines(f *testing.F) {
	f.Add([]byte("{\"ready\":1}\n\n{\"id\":\"a\",\"exit_code\":0}\r\n{\"id\":\"a\",\"error\":\"\xff\"}\nrest"), uint8(3))
	f.Add([]byte(`{"id":"a","exit_code":1e3}`+"\n[[[\n"), uint8(0))
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		lines := func(size int) (all []string) {
			var l lineBuffer
			for chunk := range slices.Chunk(data, size) {
				l.data = append(l.data, chunk...)
				for line, err := l.next(); line != nil || err != nil; line, err = l.next() {
					if err != nil {
						return all
					}
					all = append(all, string(line))
				}
			}
			return all
		}
		got, want := lines(int(size)+1), lines(len(data)+1)
		if !slices.Equal(got, want) {
			t.Fatalf("got lines %q, want %q", got, want)
		}
		for _, line := range got {
			reply, err := parseReply([]byte(line), "a")
			if err == nil && reply.ExitCode == 0 && (reply.Error != "" || !json.Valid([]byte(line)) || !strings.Contains(line, "0")) {
				t.Errorf("got success for %q, want a failure", line)
			}
			for _, err := range []error{err, parseReady([]byte(line))} {
				if err != nil && (len(err.Error()) > 1000 || !utf8.ValidString(err.Error())) {
					t.Errorf("got message %q, want a short one in UTF-8", err)
				}
			}
		}
	})
}

// FuzzRequest: a request is one line of JSON with the same strings.
func FuzzRequest(f *testing.F) {
	f.Add("a\"\\\n\x00\u2028é\ufffd")
	f.Add("\xff\xed\xb3\xbf")
	f.Fuzz(func(t *testing.T, s string) {
		line := (&Request{ID: s, Items: []string{s, s}, Rows: [][]Field{{{s, s}}}}).AppendLine(nil)
		var got struct {
			Items []string
			Rows  []map[string]string
		}
		want := string([]rune(s)) // Go also reads each lone surrogate as U+FFFD
		if err := json.Unmarshal(line, &got); err != nil || bytes.Count(line, []byte("\n")) != 1 || !utf8.Valid(line) ||
			!slices.Equal(got.Items, []string{want, want}) || got.Rows[0][want] != want {
			t.Errorf("got %q, %v, want a line with %q", line, err, want)
		}
	})
}

// TestExchange plays a worker whose requests and logs exceed the capacity of a FIFO.
func TestExchange(t *testing.T) {
	dir := t.TempDir()
	c, err := Listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	open := func(name string, flag int) *os.File {
		f, err := os.OpenFile(filepath.Join(dir, name), flag, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	in, out, stdout := open(InPath, os.O_RDONLY), open(OutPath, os.O_WRONLY), open(StdoutPath, os.O_WRONLY)
	go func() {
		var r struct{ Out string }
		_ = json.NewDecoder(in).Decode(&r) // the test fails on what is printed
		_, _ = stdout.WriteString(r.Out)
		_, _ = out.WriteString(`{"id":"a","exit_code":0}` + "\n")
		c.Interrupt(0)
	}()
	var printed []byte
	log := func(_ bool, data []byte) { printed = append(printed, data...) }
	large := strings.Repeat("x", 1<<20)
	if _, err := c.Exchange(&Request{ID: "a", Out: large}, log); err != nil || string(printed) != large {
		t.Fatalf("got %d bytes, %v, want %d before the reply", len(printed), err, len(large))
	}
	if _, err := c.Exchange(&Request{ID: "b", Out: large}, log); !errors.Is(err, ErrExited) {
		t.Errorf("got %v, want %v", err, ErrExited)
	}
	if _, err := out.WriteString(large[:1000]); err != nil || c.CheckIdle(log) == nil {
		t.Errorf("got %v and no error for bytes without a request, want one", err)
	}
	if _, err := (&lineBuffer{data: []byte(large)}).next(); err == nil {
		t.Error("got no error for an endless line, want one")
	}
}

package feed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
)

// message is a line of stdin with -feed. See PROTOCOL.md.
type message struct {
	ID    int      `json:"id"`
	Globs []string `json:"globs"`
	Items []byte   `json:"items"` // each ends with NUL
	Batch int      `json:"n"`
	Jobs  int      `json:"j"`
	List  bool     `json:"list"`
	Code  []string `json:"code"`
	Stop  bool     `json:"stop"`

	Origin bool           `json:"origin"`
	Open   string         `json:"open"`
	Names  []byte         `json:"names"` // of calls; each ends with NUL
	Resume *resumeRequest `json:"resume"`
	Calls  [][]int32      `json:"calls"` // by item
}

// event is a line of stdout with -feed.
type event struct {
	ID   int    `json:"id"`
	Type string `json:"type"` // ready, stdout, stderr, ended or done

	Run       string   `json:"run,omitempty"`
	Partition int      `json:"partition"`
	Attempt   uint32   `json:"attempt,omitempty"`
	Duration  int64    `json:"duration_ms,omitempty"`
	First     int      `json:"first,omitempty"` // the index of the partition's first item
	Count     int      `json:"count,omitempty"`
	URLs      []string `json:"urls,omitempty"`
	Failure   string   `json:"failure,omitempty"`
	Error     string   `json:"error,omitempty"`
	Code      string   `json:"code,omitempty"` // a finer kind than Failure, if there is one
	Data      []byte   `json:"data,omitempty"`
	Slots     int      `json:"slots,omitempty"`
	Repeated  []int    `json:"repeated,omitempty"` // the partitions in place that may have started more than once

	Files map[string]uint64 `json:"files,omitempty"` // the digest of each file that is code
	Copy  int               `json:"copy,omitempty"`  // how many other programs have the key open
	Note  string            `json:"note,omitempty"`
}

// resumeRequest describes the calls of a program that keeps their results itself. See "Resuming calls" in PROTOCOL.md.
type resumeRequest struct {
	States   []byte         `json:"states"`   // a callState for each name
	Named    map[int][]byte `json:"named"`    // by call: the paths that its values name, in the form of message.Names
	Changed  map[int][]byte `json:"changed"`  // likewise, files that have changed since a call without a trace, or allCalls, read them
	Mentions []int          `json:"mentions"` // sorted: the calls whose results spell out a former path of the working directory
	Files    bool           `json:"files"`
	Outdated string         `json:"outdated"`
}

// callState says what the program has of a call.
type callState byte

const (
	noResult callState = iota
	hasResult
	hasValidResult // from before there was a journal; the program has checked it
	hasValidEdit   // likewise, and the call has edited the file that it is named after
	hasHeldResult  // of a call that was due to run again in an earlier run
)

// matches reports whether the program has the result of the journal's success. Either may have missed the last one of the other.
func (s callState) matches(held bool) bool {
	return held && s == hasHeldResult || !held && s == hasResult
}

// allCalls takes the place of the position of a call.
const allCalls = -1

// readRequests returns io.EOF at the regular end.
func readRequests(ctx context.Context, stdin io.Reader, requests chan<- message) error {
	decoder := json.NewDecoder(stdin)
	decoder.DisallowUnknownFields()
	for {
		var req message
		switch err := decoder.Decode(&req); {
		case errors.Is(err, io.EOF):
			return io.EOF
		case err != nil:
			return exit.Usagef("-feed: invalid request on standard input: %v", err)
		case req.Stop:
			return io.EOF
		}
		select {
		case requests <- req:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sender writes events to stdout, for concurrent requests.
type sender struct {
	mu      sync.Mutex
	encoder *json.Encoder
}

func (s *sender) send(e event) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if wantsCodes() {
		e.Error, e.Note = output.Adapt(e.Error, phrase.EncodeRemedies), output.Adapt(e.Note, phrase.EncodeRemedies)
	}
	if err := s.encoder.Encode(e); err != nil {
		return fmt.Errorf("write to standard output: %w", err)
	}
	return nil
}

// wantsCodes reports whether the program has asked for codes in the place of remedies. A flag would be an error for earlier releases.
// Tasks do not inherit the answer.
var wantsCodes = sync.OnceValue(func() bool {
	const variable = "SHEAF_FEED_CODES"
	value := os.Getenv(variable)
	_ = os.Unsetenv(variable) // the name is valid
	return value == "1"
})

// EncodeRemedies makes the messages on stderr have those codes too.
func EncodeRemedies(ui *output.UI) {
	if rewrite := ui.Rewriter; wantsCodes() {
		ui.Rewriter = func(message string) string { return phrase.EncodeRemedies(rewrite(message)) }
	}
}

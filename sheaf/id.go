package sheaf

import (
	"crypto/rand"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode/utf8"
)

// MaxNameLen is the maximum length of a name, in bytes.
const MaxNameLen = 64

// MaxKeyLen is the maximum length of an S3 object key, in bytes.
const MaxKeyLen = 1024

// RunID identifies a run of a job. The submitter chooses it, so that a repeated submission yields the same run. It
// must be a valid name.
type RunID string

// NodeID identifies a client across restarts of its agent.
type NodeID string

// ExecutionID identifies one attempt at one partition of one run; see
// [NewExecutionID].
type ExecutionID string

// NewExecutionID returns the ID of an attempt at a partition: run, partition and attempt, joined by dots, such as
// "thumbs-1f3a.17.2". A run never reuses an attempt number, so the ID is unique.
func NewExecutionID(run RunID, partition int, attempt uint32) ExecutionID {
	return ExecutionID(string(run) + "." + strconv.Itoa(partition) + "." + strconv.FormatUint(uint64(attempt), 10))
}

// CheckName returns an error if s is not a valid name. Names begin with an ASCII letter or digit, continue with letters, digits,
// '.', '_' and '-', and have at most [MaxNameLen] bytes. kind names the object in the error ("job", "input").
func CheckName(kind, s string) error {
	switch {
	case s == "":
		return Invalid.New(kind + " name is empty").WithField(kind).WithHint("give it a name that begins with a letter or digit")
	case len(s) > MaxNameLen:
		return Invalid.Errorf("%s name %q is %d bytes long", kind, Shorten(s, 24), len(s)).
			WithField(kind).WithLimit(strconv.Itoa(MaxNameLen)).
			WithHint("shorten it")
	}
	for i := 0; i < len(s); i++ {
		c := s[i]
		alnum := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if alnum || i > 0 && strings.IndexByte("._-", c) >= 0 {
			continue
		}
		r, _ := utf8.DecodeRuneInString(s[i:])
		return Invalid.Errorf("%s name %q may not hold %+q at byte %d", kind, s, r, i).WithField(kind).
			WithHint("names begin with a letter or digit and go on with [a-zA-Z0-9._-]")
	}
	return nil
}

// NewRunID generates an ID from a job's name and 40 random bits, such as "thumbs-1f3a09c2d4".
func NewRunID(job string) RunID {
	b := make([]byte, runIDBytes)
	_, _ = rand.Read(b) // never fails
	return RunID(runIDPrefix(job) + hex.EncodeToString(b))
}

// runIDBytes is the size of the random part of a generated ID.
const runIDBytes = 5

func runIDPrefix(job string) string {
	return strings.TrimRight(job[:min(len(job), MaxNameLen-len("-")-2*runIDBytes)], "-._") + "-"
}

// IsGeneratedFor reports whether [NewRunID] could have returned the ID for a job.
func (id RunID) IsGeneratedFor(job string) bool {
	digits, ok := strings.CutPrefix(string(id), runIDPrefix(job))
	return ok && len(digits) == 2*runIDBytes && strings.Trim(digits, "0123456789abcdef") == ""
}

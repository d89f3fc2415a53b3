package sheaf

import (
	"cmp"
	"errors"
	"fmt"
)

// Class is the kind of an error. It alone determines the HTTP status and the exit code.
type Class string

// The classes. An error without a class is Internal.
const (
	Internal    Class = "internal"      // a bug in Sheaf
	Invalid     Class = "invalid"       // the input is invalid; retrying does not help
	NotFound    Class = "not_found"     // does not exist, or the caller may not read it
	Conflict    Class = "conflict"      // not possible in the current state
	NotLeader   Class = "not_leader"    // the server is not the leader
	Unavailable Class = "unavailable"   // may work if retried
	Denied      Class = "denied"        // the caller does not have the permission
	NoIdentity  Class = "no_identity"   // no token, or an invalid one
	TooLarge    Class = "too_large"     // exceeds a size limit
	Unsupported Class = "not_supported" // valid, but not supported in this version
	TimedOut    Class = "timed_out"     // a deadline passed
	TooMany     Class = "too_many"      // exceeds a limit on concurrency; retry later
)

// Error is an error with a class. Errors that a user can fix also have the field, the limit and a hint.
type Error struct {
	Class Class  `json:"code"`
	Msg   string `json:"detail"`
	Field string `json:"field,omitempty"` // option, argument or JSON path
	Limit string `json:"limit,omitempty"` // the limit that was exceeded, with its unit
	Hint  string `json:"hint,omitempty"`  // how to fix it
	Err   error  `json:"-"`               // the cause, if any
	// Remedy, if set, is what Hint stands for. See [Error.HintFor].
	Remedy Remedy `json:"remedy,omitzero"`
	// Unsent is set by package api if a request reached no agent, and so has changed nothing.
	Unsent bool `json:"-"`
}

// New returns an error of class c.
func (c Class) New(msg string) *Error { return &Error{Class: c, Msg: msg} }

// Errorf returns an error of class c with a formatted message. Use [Error.WithCause] in place of %w.
func (c Class) Errorf(format string, args ...any) *Error { return c.New(fmt.Sprintf(format, args...)) }

// WithCause returns a copy of e that wraps err.
func (e *Error) WithCause(err error) *Error {
	c := *e
	c.Err = err
	return &c
}

// WithField returns a copy of e that names the option, argument or JSON path at fault.
func (e *Error) WithField(field string) *Error {
	c := *e
	c.Field = field
	return &c
}

// WithLimit returns a copy of e that names the exceeded limit.
func (e *Error) WithLimit(limit string) *Error {
	c := *e
	c.Limit = limit
	return &c
}

// WithLimitf is [Error.WithLimit] with formatting.
func (e *Error) WithLimitf(format string, args ...any) *Error {
	return e.WithLimit(fmt.Sprintf(format, args...))
}

// WithHint returns a copy of e with a remedy.
func (e *Error) WithHint(hint string) *Error {
	c := *e
	c.Hint, c.Remedy = hint, Remedy{}
	return &c
}

// WithRemedy is [Error.WithHint] for advice whose words depend on the reader. run may be "".
func (e *Error) WithRemedy(kind RemedyKind, run string) *Error {
	c := *e
	c.Remedy = Remedy{Kind: kind, Run: run}
	c.Hint = c.Remedy.For(Reader{})
	return &c
}

// HintFor returns the hint in the words for a reader.
func (e *Error) HintFor(reader Reader) string { return cmp.Or(e.Remedy.For(reader), e.Hint) }

// WithHintf is [Error.WithHint] with formatting.
func (e *Error) WithHintf(format string, args ...any) *Error {
	return e.WithHint(fmt.Sprintf(format, args...))
}

// Error returns the message, followed by the cause and the limit.
func (e *Error) Error() string {
	s := e.Msg
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	if e.Limit != "" {
		s += " (limit " + e.Limit + ")"
	}
	return s
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// ClassOf returns the class of the first [Error] in err's chain, or Internal.
func ClassOf(err error) Class {
	var e *Error
	if errors.As(err, &e) {
		return e.Class
	}
	return Internal
}

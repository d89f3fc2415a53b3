package sheaf

import "errors"

// Class is the kind of an error. It alone determines the HTTP status and the exit code.
type Class string

// The classes. An error without a class is Internal.
const (
	Internal    Class = "internal"      // a bug in Sheaf
	Invalid     Class = "invalid"       // the input is wrong; retrying does not help
	NotFound    Class = "not_found"     // does not exist, or the caller may not read it
	Conflict    Class = "conflict"      // not possible in the current state
	NotLeader   Class = "not_leader"    // the server is not the leader
	Unavailable Class = "unavailable"   // may work if retried
	Denied      Class = "denied"        // the caller lacks the right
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
	// Unsent is set by package api if a request reached no agent, and so has changed nothing.
	Unsent bool `json:"-"`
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

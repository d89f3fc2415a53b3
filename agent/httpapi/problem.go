package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"syscall"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sheaf-run/agent/sheaf"
)

// Problem is the body of every error response, application/problem+json (RFC 9457), with the additional members code,
// field, limit, hint and remedy.
type Problem struct {
	Title  string      `json:"title"`           // the text of the HTTP status
	Status int         `json:"status"`          // the HTTP status
	Code   sheaf.Class `json:"code"`            // stable, for programs
	Detail string      `json:"detail"`          // what failed, for people
	Field  string      `json:"field,omitempty"` // the option, argument or JSON path at fault
	Limit  string      `json:"limit,omitempty"` // the limit that was exceeded, with its unit
	Hint   string      `json:"hint,omitempty"`  // how to fix it
	// Remedy is what the hint stands for, if its words depend on who reads it.
	Remedy sheaf.Remedy `json:"remedy,omitzero"`
}

// Error returns the detail.
func (p *Problem) Error() string { return p.Detail }

// GetStatus returns the HTTP status.
func (p *Problem) GetStatus() int { return p.Status }

// ContentType returns the media type of problems.
func (p *Problem) ContentType(string) string { return "application/problem+json" }

// GetHeaders returns the headers of the response.
func (p *Problem) GetHeaders() http.Header {
	switch p.Status {
	case http.StatusTooManyRequests:
		return http.Header{"Retry-After": {"1"}}
	case http.StatusUnauthorized:
		return http.Header{"Www-Authenticate": {"Bearer"}}
	}
	return nil
}

// httpStatus maps error classes to HTTP statuses; nothing else does.
func httpStatus(c sheaf.Class) int {
	switch c {
	case sheaf.Invalid, sheaf.Unsupported:
		return http.StatusBadRequest
	case sheaf.NotFound:
		return http.StatusNotFound
	case sheaf.Conflict:
		return http.StatusConflict
	case sheaf.NoIdentity:
		return http.StatusUnauthorized
	case sheaf.Denied:
		return http.StatusForbidden
	case sheaf.TooMany:
		return http.StatusTooManyRequests
	case sheaf.TooLarge:
		return http.StatusRequestEntityTooLarge
	case sheaf.NotLeader, sheaf.Unavailable:
		return http.StatusServiceUnavailable
	case sheaf.TimedOut:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// toProblem converts an error to a response. The detail is the whole error chain.
func toProblem(err error) *Problem {
	var p *Problem
	if errors.As(err, &p) {
		return p
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		err = sheaf.TimedOut.New("the request was cancelled or timed out").WithCause(err)
	}
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		err = sheaf.Unavailable.New("the agent is out of file descriptors").WithCause(err).
			WithHint("try again later, or raise the agent's limit on open files")
	}
	p = &Problem{Code: sheaf.Internal, Detail: err.Error()}
	var domainErr *sheaf.Error
	if errors.As(err, &domainErr) {
		p.Code, p.Field, p.Limit, p.Hint = domainErr.Class, domainErr.Field, domainErr.Limit, domainErr.Hint
		p.Remedy = domainErr.Remedy
	}
	p.Status = httpStatus(p.Code)
	p.Title = http.StatusText(p.Status)
	return p
}

// writeProblem sends an error response from a raw handler.
func writeProblem(w http.ResponseWriter, log *slog.Logger, err error) {
	p := toProblem(err)
	if p.Status >= http.StatusInternalServerError && !errors.Is(err, context.Canceled) { // else the caller disconnected
		log.Warn("request failed", "error", err)
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Del("Content-Length")
	maps.Copy(w.Header(), p.GetHeaders())
	w.WriteHeader(p.Status)
	if err := json.NewEncoder(w).Encode(p); err != nil {
		log.Debug("write problem", "error", err)
	}
}

// setLocation copies from huma's error where and why it rejected a request: a parameter by its name, or a key of the body.
func (p *Problem) setLocation(d *huma.ErrorDetail) {
	_, name, ok := strings.Cut(d.Location, ".")
	p.Field = d.Location
	if ok {
		p.Field = name
	}
	p.Detail = d.Message
	if d.Location != "body" {
		p.Detail = fmt.Sprintf("%s %q: %s", p.Field, fmt.Sprint(d.Value), d.Message)
		return
	}
	var cause sheaf.Error
	if json.Unmarshal([]byte(d.Message), &cause) == nil { // from decodeBody
		p.Detail, p.Field, p.Limit = cause.Msg, cmp.Or(cause.Field, p.Field), cause.Limit
	}
}

// decodeBody decodes a request body strictly. huma keeps only the message of an error, so the message is the problem as JSON.
func decodeBody(data []byte, v any) error {
	err := decodeRequest(data, v)
	if err == nil {
		return nil
	}
	encoded, _ := json.Marshal(toProblem(err)) // has only strings and an int
	return errors.New(string(encoded))
}

// decodeRequest is [sheaf.DecodeStrict], and recognizes a job that is sent without the request around it.
func decodeRequest(data []byte, v any) error {
	err := sheaf.DecodeStrict(data, v)
	if err == nil {
		return nil
	}
	var keys struct{ Job, Task json.RawMessage }
	isBareJob := json.Unmarshal(data, &keys) == nil && keys.Job == nil && keys.Task != nil
	if request := reflect.ValueOf(v).Elem(); isBareJob && request.Kind() == reflect.Struct && request.FieldByName("Job").IsValid() {
		return sheaf.Invalid.New(`the body is a job, which must be inside {"job": …}`).WithField("job")
	}
	return err
}

func init() {
	huma.NewError = humaProblem
}

// humaProblem replaces huma's own errors, for parameters that do not parse and bodies that cannot be read.
func humaProblem(status int, msg string, errs ...error) huma.StatusError {
	p := &Problem{Code: sheaf.Invalid, Detail: msg, Status: status}
	switch {
	case status == http.StatusRequestEntityTooLarge:
		p.Code = sheaf.TooLarge
	case status == http.StatusNotFound:
		p.Code = sheaf.NotFound
	case status >= http.StatusInternalServerError:
		p.Code = sheaf.Internal
	case status == http.StatusUnprocessableEntity:
		p.Status = http.StatusBadRequest
	}
	p.Title = http.StatusText(p.Status)
	if _, limit, ok := strings.Cut(msg, " limit="); ok {
		p.Detail, p.Field, p.Limit = "the request's body is too large", "body", limit
	}
	for _, err := range errs {
		var d *huma.ErrorDetail
		var domainErr *sheaf.Error
		switch {
		case errors.As(err, &domainErr):
			return toProblem(domainErr)
		case errors.As(err, &d):
			p.setLocation(d)
		case err != nil:
			p.Detail = msg + ": " + err.Error()
		}
	}
	return p
}

package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

func (h ReadHeaders) write(w http.ResponseWriter) {
	w.Header().Set(api.HeaderIndex, h.Index)
	w.Header().Set(api.HeaderKnownLeader, h.KnownLeader)
	w.Header().Set(api.HeaderLastContact, h.LastContact)
}

// intParam parses a non-negative integer; "" is 0.
func intParam(name, s string) (int64, error) {
	if s == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(s, 10, 63)
	if err != nil || n < 0 {
		return 0, sheaf.Invalid.Errorf("%s %q must be a non-negative integer", name, s).WithField(name)
	}
	return n, nil
}

// ndjsonWriter writes NDJSON. An error before the first line becomes an error response, a later one the last line of the
// stream.
type ndjsonWriter struct {
	w    http.ResponseWriter
	enc  *json.Encoder
	sent bool
	open bool // a line written in pieces is not finished
}

func newNDJSONWriter(w http.ResponseWriter) *ndjsonWriter {
	return &ndjsonWriter{w: w, enc: json.NewEncoder(w)}
}

func (l *ndjsonWriter) begin() {
	if !l.sent {
		l.w.Header().Set("Content-Type", "application/x-ndjson")
		l.sent = true
	}
}

func (l *ndjsonWriter) write(v any) error {
	l.begin()
	return l.enc.Encode(v)
}

// writeFragment writes a part of a line that is too long to hold in memory. The first piece of a line follows start.
func (l *ndjsonWriter) writeFragment(start string, part []byte) error {
	l.begin()
	if !l.open {
		l.open = true
		if _, err := io.WriteString(l.w, start); err != nil {
			return err
		}
	}
	_, err := l.w.Write(part)
	return err
}

// close writes the last piece of a line, followed by end.
func (l *ndjsonWriter) close(part []byte, end string) error {
	l.open = false
	if _, err := l.w.Write(part); err != nil {
		return err
	}
	_, err := io.WriteString(l.w, end)
	return err
}

// finish finishes the stream, with err if it is not nil. Within a line it cannot report an error, so it breaks the
// connection.
func (l *ndjsonWriter) finish(err error) error {
	if l.open {
		panic(http.ErrAbortHandler)
	}
	if err == nil {
		l.begin()
		return nil
	}
	if !l.sent {
		return err
	}
	return l.enc.Encode(toStreamError(err))
}

// toStreamError converts an error to the last line of a stream.
func toStreamError(err error) api.StreamError {
	p := toProblem(err)
	return api.StreamError{Error: &sheaf.Error{Class: p.Code, Msg: p.Detail, Field: p.Field, Limit: p.Limit, Hint: p.Hint,
		Remedy: p.Remedy}}
}

// readPieces returns a reader of the data that a node streams.
func readPieces[P interface{ GetData() []byte }](node sheaf.NodeID, recv func() (P, error)) io.Reader {
	return wire.NewDataReader(func() ([]byte, error) {
		piece, err := recv()
		return piece.GetData(), cmp.Or(nodeError(node, err), err)
	})
}

// nodeError converts a node's gRPC error to a sheaf.Error.
func nodeError(node sheaf.NodeID, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return nil
	}
	class := sheaf.Unavailable
	s := status.Convert(err)
	switch s.Code() {
	case codes.NotFound:
		class = sheaf.NotFound
	case codes.InvalidArgument:
		return sheaf.Invalid.New(s.Message())
	case codes.PermissionDenied:
		return sheaf.Denied.New(s.Message())
	case codes.DataLoss:
		return sheaf.NotFound.Errorf("node %s: %s", node, s.Message()).WithRemedy(sheaf.RemedyRetryLost, "")
	}
	return class.Errorf("query node %s: %s", node, s.Message())
}

package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// FileRead names a file of a partition's output and the bytes to read of it.
type FileRead struct {
	ExecutionRead
	Preconditions
	Output  string `query:"output" maxLength:"64" doc:"name of the output"`
	Path    string `query:"path" maxLength:"4096" doc:"path within the output"`
	Node    string `query:"node" maxLength:"64" doc:"ID of the node with a failed attempt's output; default: that of the latest execution"`
	Range   string `header:"Range" maxLength:"256" doc:"one range, as in bytes=1000-, bytes=0-99 or bytes=-100; several get the whole file"`
	IfRange string `header:"If-Range" maxLength:"256" doc:"an ETag: if it does not match, the whole file is sent instead of the range"`
}

// byteRange is a range of bytes; the zero value is the whole file.
type byteRange struct {
	from, length, suffix uint64 // length 0 means to the end
	partial              bool
}

// parseRange parses a Range header. As RFC 9110 demands, it ignores units other than bytes; it also ignores multiple
// ranges.
func parseRange(header string) (byteRange, error) {
	unit, list, ok := strings.Cut(header, "=")
	if ok && !strings.EqualFold(strings.TrimSpace(unit), "bytes") || strings.Contains(list, ",") || header == "" {
		return byteRange{}, nil
	}
	first, last, dash := strings.Cut(strings.TrimSpace(list), "-")
	s := byteRange{partial: true}
	var err, err2 error
	switch {
	case first == "" && last != "":
		s.suffix, err = strconv.ParseUint(last, 10, 63)
		if err == nil && s.suffix == 0 {
			s.from = 1 << 62 // the last 0 bytes: an unsatisfiable range
		}
	case last == "":
		s.from, err = strconv.ParseUint(first, 10, 63)
	default:
		var end uint64
		s.from, err = strconv.ParseUint(first, 10, 63)
		end, err2 = strconv.ParseUint(last, 10, 63)
		s.length = end - s.from + 1
		ok = ok && end >= s.from
	}
	if err != nil || err2 != nil || !ok || !dash {
		return byteRange{}, sheaf.Invalid.Errorf("malformed range %q", header).WithField("Range").
			WithHint(`write a range such as "bytes=1000-", "bytes=0-99" or "bytes=-100"`)
	}
	return s, nil
}

// setDigestHeaders sets the headers that identify the whole file by its SHA-256, in hex, so that callers can verify it and
// request it conditionally.
func setDigestHeaders(w http.ResponseWriter, sum string) {
	w.Header().Set("ETag", `"`+sum+`"`)
	if b, err := hex.DecodeString(sum); err == nil {
		w.Header().Set("Repr-Digest", "sha-256=:"+base64.StdEncoding.EncodeToString(b)+":")
	}
}

// file sends the bytes of a file, or a range of them.
func (a *API) file(w http.ResponseWriter, r *http.Request, in *FileRead) error {
	run, p, err := a.locateFile(r.Context(), in)
	if err != nil {
		return err
	}
	producerRun, producerIndex := producer(run, p)
	attempt, err := intParam("attempt", in.Attempt)
	if err != nil {
		return err
	}
	if attempt == 0 {
		attempt = int64(p.Attempt)
	}
	rng, err := parseRange(in.Range)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	open := func() (grpc.ServerStreamingClient[wire.FilePiece], *wire.FilePiece, error) {
		stream, _, err := a.openFile(ctx, p, &wire.ReadFileRequest{
			Run: string(producerRun), Partition: uint32(producerIndex), Attempt: uint32(attempt), Output: in.Output, Path: []byte(in.Path),
			Offset: rng.from, Length: rng.length, Suffix: rng.suffix, Describe: true,
		})
		if err != nil {
			return nil, nil, err
		}
		first, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return stream, &wire.FilePiece{}, nil
		}
		return stream, first, nodeError(p.Node, err)
	}
	stream, first, err := open()
	if err != nil {
		return a.lossErrorOr(run, p.Index, err)
	}
	// A committed file never changes. Without its digest, its run, partition and attempt identify it just as well.
	tag := fmt.Sprintf("%s.%d.%d", producerRun, producerIndex, attempt)
	if first.Sha256 != "" {
		tag = first.Sha256
	}
	setDigestHeaders(w, tag)
	if in.handle(a, w) {
		return nil
	}
	if rng.partial && in.IfRange != "" && in.IfRange != `"`+tag+`"` {
		rng = byteRange{}
		if stream, first, err = open(); err != nil {
			return err
		}
	}
	w.Header().Set("Accept-Ranges", "bytes")
	from, length := rng.from, first.Size
	if rng.suffix > 0 {
		from = first.Size - min(rng.suffix, first.Size)
	}
	if rng.partial {
		if from >= first.Size && len(first.Data) == 0 {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", first.Size))
			writeProblem(w, a.log, &Problem{
				Title: http.StatusText(http.StatusRequestedRangeNotSatisfiable), Status: http.StatusRequestedRangeNotSatisfiable,
				Code:   sheaf.Invalid,
				Detail: fmt.Sprintf("the range %q is outside the file", in.Range), Field: "Range",
				Limit: fmt.Sprintf("%d bytes", first.Size),
			})
			return nil
		}
		length = first.Size - from
		if rng.length > 0 {
			length = min(length, rng.length)
		}
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, from+length-1, first.Size))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatUint(length, 10))
	if rng.partial {
		w.WriteHeader(http.StatusPartialContent)
	}
	if _, err := w.Write(first.Data); err != nil {
		panic(http.ErrAbortHandler)
	}
	if err := copyStream(w, p.Node, stream.Recv, (*wire.FilePiece).GetData); err != nil {
		panic(http.ErrAbortHandler) // the data already sent cannot be retracted
	}
	return nil
}

// openFile opens a file of a partition on one of its nodes.
func (a *API) openFile(ctx context.Context, p sheaf.Partition, req *wire.ReadFileRequest,
) (grpc.ServerStreamingClient[wire.FilePiece], sheaf.NodeID, error) {
	return openEither(a, p.Node, p.Copy, func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.FilePiece], error) {
		return conn.ReadFile(ctx, req)
	})
}

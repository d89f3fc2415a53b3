package https

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf16"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

const table = "id,v\n1,a\n"

func digest(data string) string {
	sum := sha256.Sum256([]byte(data))
	return "sha256=" + hex.EncodeToString(sum[:])
}

// compress compresses data with a content coding.
func compress(t *testing.T, coding, data string) string {
	t.Helper()
	var b bytes.Buffer
	var w io.WriteCloser
	var err error
	switch coding {
	case "gzip", "x-gzip":
		w = gzip.NewWriter(&b)
	case "zstd":
		w, err = zstd.NewWriter(&b)
	case "deflate":
		w = zlib.NewWriter(&b)
	case "raw":
		w, err = flate.NewWriter(&b, 1)
	default:
		return data
	}
	if err == nil {
		_, err = io.WriteString(w, data)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// readAll returns the contents of a source's files.
func readAll(t *testing.T, src source.Source) (map[string]string, error) {
	t.Helper()
	all := map[string]string{}
	err := src.List(t.Context(), source.Scope{}, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			data, err := readFile(t, src, e.Path, e.Identity())
			if err != nil {
				return err
			}
			if int64(len(data)) != e.Size {
				t.Errorf("%s: got %d bytes, want the %d that were listed", e.Path, len(data), e.Size)
			}
			all[e.Path] = data
		}
		return nil
	})
	return all, err
}

// TestContentEncoding checks files that servers send with a Content-Encoding that was not requested, as object stores
// do. A task must get the decoded a.csv.
func TestContentEncoding(t *testing.T) {
	s := startServer(t)
	s.intercept = func(w http.ResponseWriter, r *http.Request) bool {
		if got := r.Header.Get("Accept-Encoding"); got != "identity" {
			t.Errorf("got Accept-Encoding %q, want identity", got)
		}
		w.Header().Set("Content-Type", "text/csv")
		if coding, _, ok := strings.Cut(r.URL.Path[1:], "/"); ok && coding != "raw" {
			w.Header().Set("Content-Encoding", coding)
		} else if ok {
			w.Header().Set("Content-Encoding", "deflate")
		}
		return false
	}
	gz := compress(t, "gzip", table)
	s.put("identity/a.csv", table) // a list refers to it
	for path, c := range map[string]struct{ sent, fragment, name, want string }{
		"gzip/a.csv":        {sent: gz, want: table},
		"x-gzip/b.csv":      {sent: gz, want: table},
		"GZIP, identity/c":  {sent: gz, want: table},
		"zstd/a.csv":        {sent: compress(t, "zstd", table), want: table},
		"deflate/a.csv":     {sent: compress(t, "deflate", table), want: table},
		"raw/a.csv":         {sent: compress(t, "raw", table), want: table},
		"identity/a.csv":    {sent: table, want: table},
		"gzip/empty":        {sent: "", want: ""},
		"gzip/digest.csv":   {sent: gz, fragment: "#" + digest(table), want: table},
		"gzip/curl.csv":     {sent: gz, fragment: "#" + digest(gz), want: gz}, // curl saves the bytes as sent
		"gzip/a.csv.gz":     {sent: gz, want: gz},                             // as many servers send such files
		"gzip/twice.csv.gz": {sent: compress(t, "gzip", gz), want: gz},
		"br/a.br":           {sent: "packed", want: "packed"},
		"gzip/all.tar": {sent: compress(t, "gzip", buildTar(t, map[string]string{"a": table})), fragment: "#unpack", name: "a",
			want: table},
		"gzip/all.tar.gz": {sent: compress(t, "gzip", buildTar(t, map[string]string{"a": table})), fragment: "#unpack", name: "a",
			want: table},
		"gzip/one.csv.gz": {sent: gz, fragment: "#unpack", name: "one.csv", want: table},
		"gzip/list":       {sent: compress(t, "gzip", "/identity/a.csv"), fragment: "#list", name: "a.csv", want: table},
	} {
		got, err := readAll(t, s.open(t, s.put(path, c.sent)+c.fragment))
		name := c.name
		if name == "" {
			name = path[strings.LastIndexByte(path, '/')+1:]
		}
		if err != nil || !maps.Equal(got, map[string]string{name: c.want}) {
			t.Errorf("%s%s: got %q, %v, want %q", path, c.fragment, got, err, c.want)
		}
	}
	for path, c := range map[string]struct{ sent, fragment, wantText string }{
		"br/a.csv":           {"x", "", `Content-Encoding "br", which is not supported`},
		"gzip, gzip/a.csv":   {"x", "", `"gzip,gzip"`},
		"gzip/truncated.csv": {gz[:len(gz)-5], "", "truncated"},
		"gzip/other.csv":     {gz, "#" + digest("other"), "has the digest"},
	} {
		if _, err := readAll(t, s.open(t, s.put(path, c.sent)+c.fragment)); sheaf.ClassOf(err) != sheaf.Invalid ||
			!strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: got %v, want Invalid with %q", path, err, c.wantText)
		}
	}
}

// TestWithoutLength checks archives that the server creates per request and sends without a length, such as those of
// GitHub.
func TestWithoutLength(t *testing.T) {
	s := startServer(t)
	s.unsupported = "length range"
	archive := compress(t, "gzip", buildTar(t, map[string]string{"d/a.csv": table}))
	s.put("a.csv", table)
	want := map[string]string{"a.csv": table}
	var broken atomic.Int32
	s.intercept = func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/broken.csv" || r.Header.Get("Range") != "" || broken.Add(1) > 2 {
			return false
		}
		w.Header().Set("ETag", `W/"`+digest(table)[len("sha256="):]+`"`)
		_, _ = io.WriteString(w, table[:4])
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
	for u, files := range map[string]map[string]string{
		s.put("x.tar.gz", archive) + "#unpack":                            {"d/a.csv": table},
		s.put("x.tar.gz", archive) + "#unpack&" + digest(archive):         {"d/a.csv": table},
		s.put("a.csv", table):                                             want,
		s.put("a.csv", table) + "#" + digest(table):                       want,
		s.put("broken.csv", table):                                        {"broken.csv": table},
		s.put("list", "a.csv#name=b.csv\na.csv#"+digest(table)) + "#list": {"a.csv": table, "b.csv": table},
	} {
		src := s.open(t, u)
		got := map[string]string{}
		for _, e := range sourcetest.List(t, src, source.Scope{}) {
			if e.Kind != sheaf.EntryFile {
				continue
			}
			data, err := readFile(t, src, e.Path, e.Identity())
			if err != nil || e.Size != int64(len(data)) {
				t.Errorf("%s, %s: got %d of %d bytes, %v, want all", u, e.Path, len(data), e.Size, err)
			}
			got[e.Path] = data
		}
		if !maps.Equal(got, files) {
			t.Errorf("%s: got %q, want %q", u, got, files)
		}
	}
	if _, err := readAll(t, s.open(t, s.URL+"/a.csv#"+digest("other"))); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("another digest: got %v, want Invalid", err)
	}
	// A file that changed after it was listed.
	src := s.open(t, s.URL+"/a.csv")
	listed := sourcetest.List(t, src, source.Scope{})[0]
	s.put("a.csv", strings.ToUpper(table))
	if _, err := readFile(t, src, "a.csv", listed.Identity()); !errors.Is(err, source.ErrChanged) {
		t.Errorf("a file that was replaced: got %v, want source.ErrChanged", err)
	}
	// A response that ends with its connection.
	s.intercept = func(w http.ResponseWriter, _ *http.Request) bool {
		conn, out, err := w.(http.Hijacker).Hijack()
		if err != nil {
			t.Error(err)
			return true
		}
		_, _ = out.WriteString("HTTP/1.1 200 OK\r\nETag: \"x\"\r\nConnection: close\r\n\r\n" + table)
		_ = errors.Join(out.Flush(), conn.Close())
		return true
	}
	if _, err := readAll(t, s.open(t, s.URL+"/a.csv")); sheaf.ClassOf(err) != sheaf.Invalid ||
		!strings.Contains(err.Error(), "a truncated transfer would go unnoticed") {
		t.Errorf("got %v, want Invalid with %q", err, "a truncated transfer would go unnoticed")
	}
	if got, err := readAll(t, s.open(t, s.URL+"/a.csv#"+digest(table))); err != nil || !maps.Equal(got, want) {
		t.Errorf("with its digest: got %q, %v, want %q", got, err, want)
	}
}

// TestLists checks lists in the encodings of Windows editors, and the digest of a list.
func TestLists(t *testing.T) {
	s := startServer(t)
	u := s.put("a.csv", table) + "\r\n"
	utf := func(index binary.AppendByteOrder, data string) string {
		var b []byte
		for _, x := range utf16.Encode([]rune(data)) {
			b = index.AppendUint16(b, x)
		}
		return string(b)
	}
	for name, data := range map[string]string{
		"plain": u, "a mark": "\ufeff" + u, "a mark and a comment": "\ufeff# files\r\n" + u, "UTF-16": utf(binary.LittleEndian, "\ufeff"+u),
		"UTF-16, the other way": utf(binary.BigEndian, "\ufeff"+u),
	} {
		if got, err := readAll(t, s.open(t, s.put("list", data)+"#list&"+digest(data))); err != nil ||
			!maps.Equal(got, map[string]string{"a.csv": table}) {
			t.Errorf("%s: got %q, %v, want a.csv", name, got, err)
		}
	}
	for data, wantText := range map[string]string{utf(binary.LittleEndian, u): "not text"} {
		if _, err := readAll(t, s.open(t, s.put("list", data)+"#list")); sheaf.ClassOf(err) != sheaf.Invalid ||
			!strings.Contains(err.Error(), wantText) {
			t.Errorf("%v, want it to contain %q", err, wantText)
		}
	}
	if _, err := readAll(t, s.open(t, s.put("list", u)+"#list&"+digest("other"))); sheaf.ClassOf(err) != sheaf.Invalid ||
		!strings.Contains(err.Error(), digest(u)[len("sha256="):]) {
		t.Errorf("list with another digest: got %v, want Invalid with the real digest", err)
	}
}

// TestReplicas checks that a digest identifies a file whose replicas behind one name have different ETags.
func TestReplicas(t *testing.T) {
	s := startServer(t)
	u := s.put("a.csv", table)
	var n atomic.Int32
	s.intercept = func(w http.ResponseWriter, r *http.Request) bool {
		tag := []string{`"one"`, `"two"`}[n.Add(1)%2]
		if match := r.Header.Get("If-Match"); match != "" && match != tag {
			w.WriteHeader(http.StatusPreconditionFailed)
			return true
		}
		w.Header().Set("ETag", tag)
		http.ServeContent(w, r, "", s.Certificate().NotBefore, strings.NewReader(table))
		return true
	}
	for range 3 {
		if got, err := readAll(t, s.open(t, u+"#"+digest(table))); err != nil || got["a.csv"] != table {
			t.Errorf("got %q, %v, want a.csv", got, err)
		}
		n.Add(1)
	}
	if _, err := readAll(t, s.open(t, u)); !errors.Is(err, source.ErrChanged) {
		t.Errorf("without a digest: got %v, want source.ErrChanged", err)
	}
}

// TestConfiguredHeaders checks that configured headers replace the default ones: some services want a contact in User-Agent.
func TestConfiguredHeaders(t *testing.T) {
	s := startServer(t)
	u := s.put("a.csv", table)
	var agents []string
	s.intercept = func(_ http.ResponseWriter, r *http.Request) bool {
		agents = append(agents, r.Header.Get("User-Agent"))
		return false
	}
	h := s.host()
	for _, headers := range []map[string]string{nil, {"user-agent": "crawler (me@example.org)"}} {
		h.Headers = headers
		src, err := opener(t, h)(u)
		if err != nil {
			t.Fatal(err)
		}
		sourcetest.List(t, src, source.Scope{})
	}
	if !slices.Equal(agents, []string{"sheaf", "crawler (me@example.org)"}) {
		t.Errorf("got the user agents %q, want the default, then the configured one", agents)
	}
}

package api

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// MaxSmallFile is the size of the largest file that [Client.SmallFiles] returns, in bytes.
	MaxSmallFile = 64 << 10
	// FrameHead is the size of the length that precedes each file in a response.
	FrameHead = 4

	// maxSmallFiles and maxSmallFilesQuery limit one request. Many proxies accept no URL beyond 8 KiB.
	maxSmallFiles, maxSmallFilesQuery = 256, 7000
)

// OutputFile names a file of a partition's output.
type OutputFile struct {
	Partition    int    // its number, from 0
	Attempt      uint32 // that has written the file
	Output, Path string // the name of the output, and the path within it
}

// String returns PARTITION/ATTEMPT/OUTPUT/PATH.
func (f OutputFile) String() string {
	return fmt.Sprintf("%d/%d/%s/%s", f.Partition, f.Attempt, f.Output, f.Path)
}

// ParseOutputFile parses the result of [OutputFile.String].
func ParseOutputFile(text string) (OutputFile, error) {
	if fields := strings.SplitN(text, "/", 4); len(fields) == 4 {
		partition, err := strconv.ParseUint(fields[0], 10, 31)
		attempt, attemptErr := strconv.ParseUint(fields[1], 10, 32)
		if err == nil && attemptErr == nil {
			return OutputFile{int(partition), uint32(attempt), fields[2], fields[3]}, nil
		}
	}
	return OutputFile{}, sheaf.Invalid.Errorf("malformed file %q", sheaf.Shorten(text, 100)).WithField("file").
		WithHint("write PARTITION/ATTEMPT/OUTPUT/PATH, as in 0/1/out/a.txt")
}

// SmallFiles returns the contents of files with few requests. After an error it returns those before it; [Client.File] explains why a file
// cannot be read.
func (c *Client) SmallFiles(ctx context.Context, run string, files []OutputFile) (contents [][]byte, err error) {
	for err == nil && len(contents) < len(files) {
		var names []string
		for size := 0; len(contents)+len(names) < len(files) && len(names) < maxSmallFiles && size < maxSmallFilesQuery; {
			name := files[len(contents)+len(names)].String()
			names, size = append(names, name), size+len("&file=")+len(url.QueryEscape(name))
		}
		contents, err = c.appendSmallFiles(ctx, contents, run, names)
	}
	return contents, err
}

func (c *Client) appendSmallFiles(ctx context.Context, contents [][]byte, run string, names []string) ([][]byte, error) {
	resp, err := c.do(ctx, http.MethodGet, runPath(run, "files"), url.Values{"file": names}, nil, nil)
	if err != nil {
		return contents, err
	}
	defer func() { _ = resp.Body.Close() }() // only read
	body := bufio.NewReaderSize(resp.Body, MaxSmallFile)
	for _, name := range names {
		var head [FrameHead]byte
		_, err := io.ReadFull(body, head[:])
		size := binary.BigEndian.Uint32(head[:])
		if err == nil && size > MaxSmallFile {
			err = fmt.Errorf("it has %d bytes", size)
		}
		var content []byte
		if err == nil {
			content = make([]byte, size)
			_, err = io.ReadFull(body, content)
		}
		if err != nil {
			return contents, fmt.Errorf("read %q: %w", name, err)
		}
		contents = append(contents, content)
	}
	_, _ = body.Peek(1) // at the end, the connection can be used again
	return contents, nil
}

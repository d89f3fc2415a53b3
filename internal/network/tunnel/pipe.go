package tunnel

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/yamux"

	"github.com/sheaf-run/agent/sheaf"
)

// A pipe starts with one line in each direction: the join token to the client, and pipeGreeting from it. Then yamux multiplexes the
// client's connections; a stream in the other direction requests that it leave. The pipe is not encrypted: it is a child's stdin and
// stdout, or an SSH channel.
const (
	pipeGreeting = "sheaf-pipe-1\n"
	// maxPipeNoise limits what may precede the greeting, such as the output of a login script.
	maxPipeNoise = 1 << 20
	// pipeWindow is the flow control window of each connection. It is larger than gRPC's, so that only that one matters.
	pipeWindow = 4 << 20
)

// ErrForeignOutput is the error of [ServePipe] if the pipe carries more than the client's output.
var ErrForeignOutput = errors.New("another process prints into the connection")

// framingErrors are what foreign bytes cause. Those between the header and the body of a frame make a part of the body the next header.
var framingErrors = []error{yamux.ErrInvalidVersion, yamux.ErrInvalidMsgType, yamux.ErrDuplicateStream, yamux.ErrRecvWindowExceeded,
	yamux.ErrUnexpectedFlag}

// Pipe is the client's end of a pipe.
type Pipe struct{ session *yamux.Session }

// OpenPipe reads the join token from a pipe that [ServePipe] serves. It takes ownership of pipe.
func OpenPipe(pipe io.ReadWriteCloser) (*Pipe, Token, error) {
	r := bufio.NewReaderSize(pipe, MaxToken)
	line, err := r.ReadSlice('\n')
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return nil, Token{}, fmt.Errorf("read the join token from the pipe: %w", err)
	}
	token, err := ParseToken(string(line))
	if err != nil {
		return nil, Token{}, err
	}
	if _, err := io.WriteString(pipe, pipeGreeting); err != nil {
		return nil, Token{}, fmt.Errorf("write to the pipe: %w", err)
	}
	session, err := yamux.Client(bufferedPipe{r, pipe}, pipeConfig())
	return &Pipe{session}, token, err
}

// Closed is closed at the end of the pipe.
func (p *Pipe) Closed() <-chan struct{} { return p.session.CloseChan() }

// AwaitLeave returns true when the other end requests that the client leave in order, and false at the end of the pipe.
func (p *Pipe) AwaitLeave() bool {
	_, err := p.session.Accept()
	return err == nil
}

// ServePipe sends a join token to the client at the other end of a pipe, and calls serve concurrently for each of the client's
// connections. It returns when ctx is done or the pipe has ended, and closes the pipe. Closing must interrupt a Read. The error is nil if
// a client has responded, and nothing else has. Closing leave makes the client leave in order.
func ServePipe(ctx context.Context, pipe io.ReadWriteCloser, token string, leave <-chan struct{}, serve func(net.Conn)) error {
	defer func() { _ = pipe.Close() }()
	defer context.AfterFunc(ctx, func() { _ = pipe.Close() })()
	_, _ = io.WriteString(pipe, token+"\n") // if the other end has exited, its output explains more
	limited := &io.LimitedReader{R: pipe, N: maxPipeNoise}
	r := bufio.NewReader(limited)
	for line, last := "", ""; !strings.HasSuffix(line, pipeGreeting); {
		var err error
		line, err = r.ReadString('\n')
		if trimmed := strings.TrimSpace(line); trimmed != "" {
			last = fmt.Sprintf("; its last line was %.200q", trimmed)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			return sheaf.Unavailable.New("the pipe ended before a client responded" + last)
		}
	}
	session, err := yamux.Server(bufferedPipe{io.MultiReader(io.LimitReader(r, int64(r.Buffered())), pipe), pipe}, pipeConfig())
	if err != nil {
		return err
	}
	var served sync.WaitGroup
	defer served.Wait()
	defer func() { _ = session.Close() }()
	served.Go(func() {
		select {
		case <-leave:
			_, _ = session.Open() // it fails only at the end of the pipe
		case <-session.CloseChan():
		}
	})
	for {
		conn, err := session.Accept()
		if err != nil {
			return closeSession(session)
		}
		served.Go(func() { serve(conn) })
	}
}

// closeSession returns [ErrForeignOutput] if a framing error has ended a session. Only Accept reveals that error, and it may first fail
// with another one for each stream in its backlog.
func closeSession(session *yamux.Session) error {
	_ = session.Close() // it never fails
	for range pipeConfig().AcceptBacklog + 1 {
		_, err := session.Accept()
		if slices.ContainsFunc(framingErrors, func(target error) bool { return errors.Is(err, target) }) {
			return ErrForeignOutput
		}
	}
	return nil
}

// pipeConfig disables yamux's keepalive: gRPC's own detects a dead peer, and the pipe may recover.
func pipeConfig() *yamux.Config {
	c := yamux.DefaultConfig()
	c.EnableKeepAlive, c.MaxStreamWindowSize, c.LogOutput = false, pipeWindow, io.Discard
	c.StreamCloseTimeout = HandshakeTimeout
	return c
}

// bufferedPipe is a pipe whose first bytes were read into a buffer.
type bufferedPipe struct {
	io.Reader
	io.WriteCloser
}

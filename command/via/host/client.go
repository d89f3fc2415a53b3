package host

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/yamux"
	"github.com/klauspost/compress/s2"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/mirror"
)

// ErrBroken is the cause of all errors of the connection. Any call may be repeated after a new login.
var ErrBroken = errors.New("the connection has ended")

// Client calls the server of one mirror. Its methods may be called concurrently.
type Client struct{ session *yamux.Session }

// ServeArgs returns the arguments of the server for the mirror name in the directory base. Without base, that is ~/sheaf.
func ServeArgs(base, name string) []string {
	return []string{commandName, "serve", protocol, base, name}
}

// NewClient returns the client of a connection to such a server. Closing the connection ends all calls.
func NewClient(conn io.ReadWriteCloser) (*Client, error) {
	session, err := yamux.Client(closeWhenSilent(conn), sessionConfig())
	if err != nil {
		return nil, err
	}
	c := &Client{session}
	go c.receiveHeartbeats()
	return c, nil
}

// brokenStream marks all errors as those of the connection. No reply ends with the end of its stream.
type brokenStream struct{ *yamux.Stream }

func (s brokenStream) Read(b []byte) (int, error) {
	n, err := s.Stream.Read(b)
	return n, asBroken(err)
}

func (s brokenStream) Write(b []byte) (int, error) {
	n, err := s.Stream.Write(b)
	return n, asBroken(err)
}

func asBroken(err error) error {
	if err != nil {
		return ErrBroken
	}
	return nil
}

// call is an operation in progress.
type call struct {
	*mirror.Stream
	conn *yamux.Stream
}

// Close ends the call.
func (c call) Close() { _ = c.conn.Close() } // then the connection is broken

// begin sends a request.
func (c *Client) begin(op string, request any) (call, error) {
	conn, err := c.session.OpenStream()
	if err != nil {
		return call{}, ErrBroken
	}
	s := mirror.NewStream(brokenStream{conn})
	return call{s, conn}, errors.Join(s.Encode(op), s.Encode(request), s.Flush())
}

// readReply reads a reply, or the error that the host has sent in its place.
func (c call) readReply(reply any) error {
	var s status
	if err := c.Decode(&s); err != nil {
		return err
	}
	if s.Code != exit.OK {
		return exit.Errorf(s.Code, "on the host: %s", output.Indent(s.Message, ""))
	}
	return c.Decode(reply)
}

// ask makes a call that has one reply.
func ask[Reply any](c *Client, op string, request any) (reply Reply, err error) {
	call, err := c.begin(op, request)
	if err != nil {
		return reply, err
	}
	defer call.Close()
	err = call.readReply(&reply)
	return reply, err
}

// Runs returns the commands of the mirror, the newest first.
func (c *Client) Runs() ([]Run, error) { return ask[[]Run](c, opRuns, true) }

// List returns the state of the mirror.
func (c *Client) List(request ListRequest) (*Snapshot, error) {
	call, err := c.begin(opList, request)
	if err != nil {
		return nil, err
	}
	defer call.Close()
	var size int64
	if err := call.readReply(&size); err != nil {
		return nil, err
	}
	snapshot := new(Snapshot)
	return snapshot, gob.NewDecoder(s2.NewReader(io.LimitReader(call, size))).Decode(snapshot)
}

// Digests returns the hashes of the contents of files.
func (c *Client) Digests(paths []string) (map[string]mirror.Digest, error) {
	return ask[map[string]mirror.Digest](c, opDigest, paths)
}

// Absent returns those of some paths that lead to nothing in the mirror.
func (c *Client) Absent(paths []string) ([]string, error) { return ask[[]string](c, opAbsent, paths) }

// Get requests files. The caller receives each from the stream, in order, and then calls done.
func (c *Client) Get(parts []mirror.Part) (s *mirror.Stream, done func(), err error) {
	call, err := c.begin(opGet, parts)
	return call.Stream, call.Close, err
}

// Apply calls write, which encodes actions for the host. Each Send of a file is followed by that file.
func (c *Client) Apply(write func(*mirror.Stream) error) (applied Applied, err error) {
	call, err := c.begin(opApply, true)
	if err != nil {
		return applied, err
	}
	defer call.Close()
	replied := make(chan error, 1)
	var reply Applied
	go func() {
		replied <- call.readReply(&reply)
		call.Close() // an early reply is an error, after which nothing more may be written
	}()
	writeErr := write(call.Stream)
	if call.Encode(mirror.Action{}) == nil {
		_ = call.Flush() // otherwise the reply fails
	}
	if err := <-replied; err != nil {
		return applied, err
	}
	return reply, writeErr
}

// Start starts a command with some variables, unless one with its ID exists. stdin may be nil.
func (c *Client) Start(command Command, env []string, stdin *io.SectionReader) error {
	request := startRequest{Command: command, Env: env}
	if stdin != nil {
		request.StdinBytes = stdin.Size()
	}
	call, err := c.begin(opStart, request)
	if err != nil {
		return err
	}
	defer call.Close()
	if stdin != nil {
		if _, err := io.CopyN(call, io.NewSectionReader(stdin, 0, stdin.Size()), stdin.Size()); err != nil {
			return fmt.Errorf("send stdin: %w", err)
		}
	}
	if err := call.Flush(); err != nil {
		return err
	}
	return call.readReply(new(bool))
}

// Follow passes the events of a command to handle, and returns its last state.
func (c *Client) Follow(request FollowRequest, handle func(Event) error) (Run, error) {
	call, err := c.begin(opFollow, request)
	if err != nil {
		return Run{}, err
	}
	defer call.Close()
	for {
		var e Event
		if err := call.readReply(&e); err != nil {
			return Run{}, err
		}
		if e.IsLast && e.Run != nil {
			return *e.Run, nil
		}
		if err := handle(e); err != nil {
			return Run{}, err
		}
	}
}

// StopTasks stops the tasks that a command with -done lets finish after Stop.
func (c *Client) StopTasks(id string) error {
	_, err := ask[bool](c, opStopTasks, id)
	return err
}

// Stop asks a command to stop, as Ctrl-C does.
func (c *Client) Stop(id string) error {
	_, err := ask[bool](c, opStop, id)
	return err
}

// Settle records that all which some commands have left was fetched.
func (c *Client) Settle(ids []string) error {
	_, err := ask[bool](c, opSettle, ids)
	return err
}

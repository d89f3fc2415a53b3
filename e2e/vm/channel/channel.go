// Package channel carries commands from a host to its virtual machine, and their output back.
package channel

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// The host sends a command as a line of JSON, followed by the command's input. The guest replies with frames: a line of JSON, followed by
// Output bytes of the command's output. The last frame has Done. Commands run one after another.

// Command is a command that the guest executes.
type Command struct {
	Args  []string `json:"args"`
	Input int64    `json:"input"` // length of the standard input
}

type frame struct {
	Output int    `json:"output,omitempty"`
	Done   bool   `json:"done,omitempty"`
	Exit   int    `json:"exit,omitempty"`
	Error  string `json:"error,omitempty"` // why the command did not start
}

// Serve executes the commands that arrive on conn, until conn ends.
func Serve(conn io.ReadWriter) error {
	in := bufio.NewReaderSize(conn, 1<<20)
	for {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var c Command
		if err := json.Unmarshal(line, &c); err != nil {
			return fmt.Errorf("read a command: %w", err)
		}
		if err := execute(c, in, conn); err != nil {
			return err
		}
	}
}

func execute(c Command, in io.Reader, conn io.Writer) error {
	input := io.LimitReader(in, c.Input)
	out := &frameWriter{conn: conn}
	end := frame{Done: true}
	cmd := exec.Command(c.Args[0], c.Args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	if c.Input > 0 {
		cmd.Stdin = input
	}
	if err := cmd.Run(); err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			end.Exit = exit.ExitCode()
		} else {
			end.Error = err.Error()
		}
	}
	if out.err != nil {
		return out.err
	}
	// The command may have left a part of its input.
	if _, err := io.Copy(io.Discard, input); err != nil {
		return err
	}
	return writeLine(conn, end)
}

// frameWriter writes output as frames.
type frameWriter struct {
	conn io.Writer
	err  error
}

func (f *frameWriter) Write(p []byte) (int, error) {
	if f.err = writeLine(f.conn, frame{Output: len(p)}); f.err == nil {
		_, f.err = f.conn.Write(p)
	}
	return len(p), f.err
}

func writeLine(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = w.Write(append(b, '\n'))
	return err
}

// Call sends a command and copies its output to out. It returns the command's exit code.
func Call(conn io.Writer, replies *bufio.Reader, c Command, input io.Reader, out io.Writer) (int, error) {
	if err := writeLine(conn, c); err != nil {
		return 0, err
	}
	sent := make(chan error, 1)
	go func() {
		_, err := io.CopyN(conn, input, c.Input)
		sent <- err
	}()
	for {
		line, err := replies.ReadBytes('\n')
		if err != nil {
			return 0, err
		}
		var f frame
		if err := json.Unmarshal(line, &f); err != nil {
			return 0, fmt.Errorf("decode the guest's reply %q: %w", line, err)
		}
		if _, err := io.CopyN(out, replies, int64(f.Output)); err != nil {
			return 0, err
		}
		if !f.Done {
			continue
		}
		if err := <-sent; err != nil {
			return 0, err
		}
		if f.Error != "" {
			return 0, errors.New(f.Error)
		}
		return f.Exit, nil
	}
}

// Port is the guest's end of the channel.
const Port = "/dev/virtio-ports/commands"

// ServePort executes the host's commands.
func ServePort() error {
	port, err := os.OpenFile(Port, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { _ = port.Close() }()
	for {
		if err := Serve(port); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond) // no host is connected
	}
}

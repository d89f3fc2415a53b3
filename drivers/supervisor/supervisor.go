// Package supervisor runs one program after another inside a container that stays. [Main] is the container's
// PID 1 and forks the programs. [Conn] is the driver's end of the socket between the two. A program runs
// exactly as if the container had been started for it: with its own user and capabilities, no new privileges,
// the container's system call filter, and a session of its own.
//
// The supervisor runs as a user that no image may name. Of root's powers it uses only those to become the
// program's user and to kill. No program can trace or terminate it. A program that runs as root may become the
// supervisor's user and limit it: the supervisor notices that, and the container is not used again. The
// supervisor mounts nothing: the driver sets up the program's files from outside. When a program has exited,
// the supervisor kills and reaps all its descendants, and the [End] reports other traces of the program. When
// the socket closes, the container exits.
package supervisor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// UID is the supervisor's user and group, the last one that a container may have. If the programs of an image
// run as this user, the supervisor must run as another.
const UID = 1<<31 - 1

// Capabilities returns the capabilities with which the supervisor must be started, as ambient ones, since it
// is not root. programs lists the programs' own capabilities, if any.
func Capabilities(programs []string) []string {
	list := append([]string{"CAP_KILL", "CAP_SETGID", "CAP_SETUID", "CAP_SETPCAP"}, programs...)
	slices.Sort(list)
	return slices.Compact(list)
}

// version is the version of the protocol below. Both ends are one binary, which may be replaced on disk while
// the driver's process runs.
const version = "sheaf supervisor 1"

// maxFrame bounds a frame, in bytes. The kernel accepts some 2 MiB of arguments and environment, which may be
// longer in JSON.
const maxFrame = 8 << 20

// Kinds of frames. A frame is its kind, its length in 4 bytes, and the body.
const (
	frameHello       = 'h' // up, once: the version
	frameProgram     = 'p' // down: a Program in JSON, with the write ends of its stdout and stderr
	frameSignal      = 's' // down: the number of a signal for the running program
	frameStarted     = 'b' // up: the program was started
	frameStartFailed = 'r' // up: the program could not be started, with the reason
	frameEnd         = 'e' // up: an End in JSON
)

const frameHeaderLen = 5

// Program describes a program to run.
type Program struct {
	Args   rawStrings `json:"args"` // the first is searched in the environment's PATH
	Env    rawStrings `json:"env"`
	Dir    string     `json:"dir"`
	UID    uint32     `json:"uid"`
	GID    uint32     `json:"gid"`
	Groups []uint32   `json:"groups,omitempty"`
	// AwaitBackground delays the end until the processes in the program's session have exited too.
	AwaitBackground bool `json:"await_background,omitempty"`
	// BackgroundTimeoutMs, unless it is 0, fails the program if they have not after this time.
	BackgroundTimeoutMs int64 `json:"background_timeout_ms,omitempty"`
}

// End is the result of a program. None of its processes is left.
type End struct {
	Status uint32        `json:"status"`  // as in wait(2)
	CPU    time.Duration `json:"cpu"`     // of all its processes
	MaxRSS int64         `json:"max_rss"` // bytes, of the largest of its processes
	Left   string        `json:"left"`    // traces that the next program could notice; "" for none
	Killed bool          `json:"killed"`  // it left processes
}

// Candidates returns the possible paths of a command, from the PATH of its environment. A command with a
// slash is its own only candidate, and may be relative to the working directory.
func Candidates(command string, env []string) []string {
	if strings.Contains(command, "/") {
		return []string{command}
	}
	var paths []string
	for _, e := range env {
		list, ok := strings.CutPrefix(e, "PATH=")
		if !ok {
			continue
		}
		for dir := range strings.SplitSeq(list, ":") {
			if strings.HasPrefix(dir, "/") { // others are relative to an arbitrary directory
				paths = append(paths, strings.TrimSuffix(dir, "/")+"/"+command)
			}
		}
	}
	return paths
}

// errFrame: the other end does not speak the protocol.
var errFrame = errors.New("unexpected frame")

// encodeFrame encodes a whole frame.
func encodeFrame(kind byte, body []byte) []byte {
	b := make([]byte, frameHeaderLen, frameHeaderLen+len(body))
	b[0] = kind
	binary.BigEndian.PutUint32(b[1:], uint32(len(body)))
	return append(b, body...)
}

// frameReader assembles the frames from a socket, and the files sent with them.
type frameReader struct {
	buf   []byte
	files []int
	chunk [16 << 10]byte
	oob   [64]byte
}

// fill reads once, and blocks if there is nothing to read. io.EOF means that the other end has closed the
// socket.
func (in *frameReader) fill(fd int) error {
	n, oobn, flags, _, err := unix.Recvmsg(fd, in.chunk[:], in.oob[:], unix.MSG_CMSG_CLOEXEC)
	switch {
	case errors.Is(err, unix.EINTR):
		return nil
	case err != nil:
		return err
	case flags&unix.MSG_CTRUNC != 0:
		return errFrame
	}
	messages, err := unix.ParseSocketControlMessage(in.oob[:oobn])
	if err != nil {
		return err
	}
	for i := range messages {
		files, err := unix.ParseUnixRights(&messages[i])
		if err != nil {
			return err
		}
		in.files = append(in.files, files...)
	}
	if n == 0 {
		return io.EOF
	}
	in.buf = append(in.buf, in.chunk[:n]...)
	return nil
}

// next returns the first complete frame; ok is false if there is none. The body is valid until the next fill.
func (in *frameReader) next() (kind byte, body []byte, ok bool, err error) {
	if len(in.buf) < frameHeaderLen {
		return 0, nil, false, nil
	}
	n := binary.BigEndian.Uint32(in.buf[1:])
	if n > maxFrame {
		return 0, nil, false, fmt.Errorf("%w: %d bytes", errFrame, n)
	}
	if len(in.buf) < frameHeaderLen+int(n) {
		return 0, nil, false, nil
	}
	kind, body = in.buf[0], in.buf[frameHeaderLen:frameHeaderLen+int(n)]
	in.buf = in.buf[frameHeaderLen+int(n):]
	return kind, body, true, nil
}

// writeFrame sends a whole frame, and the files with its first byte.
func writeFrame(fd int, b []byte, files ...int) error {
	var rights []byte
	if len(files) > 0 {
		rights = unix.UnixRights(files...)
	}
	for len(b) > 0 {
		n, err := unix.SendmsgN(fd, b, rights, nil, unix.MSG_NOSIGNAL)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		b, rights = b[n:], nil
	}
	return nil
}

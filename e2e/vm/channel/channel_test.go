package channel

import (
	"bufio"
	"bytes"
	"net"
	"strings"
	"testing"
)

func TestCommands(t *testing.T) {
	host, guest := net.Pipe()
	served := make(chan error, 1)
	go func() { served <- Serve(guest) }()
	replies := bufio.NewReader(host)
	long := strings.Repeat("0123456789abcdef\n", 1<<16)
	for _, c := range []struct {
		name, input string
		args        []string
		output      string
		exit        int
		fails       string
	}{
		{name: "output of both streams, and an exit code", args: []string{"sh", "-c", "echo out; echo err >&2; exit 3"},
			output: "out\nerr\n", exit: 3},
		{name: "input that comes back while it is sent", args: []string{"cat"}, input: long, output: long},
		{name: "input that nobody reads", args: []string{"true"}, input: long},
		{name: "a missing program", args: []string{"/nonexistent/program"}, fails: "no such file"},
		{name: "no input", args: []string{"cat"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out bytes.Buffer
			exit, err := Call(host, replies, Command{Args: c.args, Input: int64(len(c.input))}, strings.NewReader(c.input), &out)
			if c.fails != "" {
				if err == nil || !strings.Contains(err.Error(), c.fails) {
					t.Fatalf("got error %v, want one about %q", err, c.fails)
				}
				return
			}
			if err != nil || exit != c.exit || out.String() != c.output {
				t.Fatalf("got exit code %d, error %v and %d bytes of output, want %d and %d bytes",
					exit, err, out.Len(), c.exit, len(c.output))
			}
		})
	}
	_ = host.Close()
	if err := <-served; err != nil {
		t.Fatal(err)
	}
}

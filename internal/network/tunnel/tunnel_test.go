package tunnel

import (
	"bytes"
	"errors"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"
)

func FuzzParseToken(f *testing.F) {
	valid := Token{ID: "id", Secret: "hush", Region: "global", Servers: []string{"[::1]:7611"}, CAs: [][]byte{{1}}}.Encode()
	for _, seed := range []string{"", valid, " " + valid[:20] + "\r\n" + valid[20:], valid[:len(valid)-9], tokenPrefix + "e30"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		token, err := ParseToken(s)
		if err != nil {
			return
		}
		again, err := ParseToken(token.Encode())
		if err != nil || again.Encode() != token.Encode() {
			t.Errorf("got %+v, %v; want %+v", again, err, token)
		}
		_, _ = NewDialer(token, nil) // must not panic
	})
}

func FuzzRead(f *testing.F) {
	var valid bytes.Buffer
	hello := Hello{Purpose: Call, Token: "id", Secret: "hush", Key: make([]byte, KeyLen)}
	if err := Write(&valid, hello); err != nil {
		f.Fatal(err)
	}
	f.Add(valid.Bytes())
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var got Hello
		r := bytes.NewReader(append(bytes.Clone(b), "rest"...))
		err := Read(r, &got)
		if bytes.Equal(b, valid.Bytes()) && (err != nil || !reflect.DeepEqual(got, hello) || r.Len() != len("rest")) {
			t.Errorf("got %+v, %v and %d bytes left; want %+v and 4", got, err, r.Len(), hello)
		}
	})
}

func TestServePipeReportsWhatAnotherProgramPrinted(t *testing.T) {
	near, far := net.Pipe()
	go func() {
		_, _ = io.CopyN(io.Discard, far, int64(len("token\n")))
		_, _ = io.WriteString(far, "This account is not available.\n\n")
		far.Close()
	}()
	if err := ServePipe(t.Context(), near, "token", nil, nil); err == nil || !strings.Contains(err.Error(), "not available") {
		t.Errorf("got %v, want an error with the program's last line", err)
	}
}

// TestServePipeReportsNoiseAfterNewStream: the error was lost if the noise arrived before the client's connection was accepted.
func TestServePipeReportsNoiseAfterNewStream(t *testing.T) {
	const newStream = "\x00\x01\x00\x01" + "\x00\x00\x00\x01" + "\x00\x00\x00\x00" // a window update with SYN
	for range 50 {
		near, far := net.Pipe()
		go func() {
			_, _ = io.CopyN(io.Discard, far, int64(len("token\n")))
			_, _ = io.WriteString(far, pipeGreeting+newStream+"your quota is nearly used up\n")
		}()
		if err := ServePipe(t.Context(), near, "token", nil, func(net.Conn) {}); !errors.Is(err, ErrForeignOutput) {
			t.Fatalf("got %v, want %v", err, ErrForeignOutput)
		}
	}
}

package download

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestEscapeCell(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "x": "x", "007": "007", "-1.5e3": "-1.5e3", "-1,5": "-1,5", "+3": "+3",
		"=1+1": "'=1+1", "@sum": "'@sum", "-1+2": "'-1+2", "+x": "'+x", "\t=1": "'\t'=1", "a=1": "a=1",
		"a;=1+1;b": "a;'=1+1;b", "a\t@x": "a\t'@x", "a\r\n=1": "a\r\n'=1", `a;"=1"`: `a;'"=1"`, "a; =1": "a;' =1", "1;-2;+3": "1;-2;+3",
	} {
		if got := escapeCell(in); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
}

func TestLastLine(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "a": "a", "a\nb\n": "b", "a\nb\n\n \n": "b", "a\r\nb\r\n": "b", "a\n\xff": "\uFFFD",
		"a\n" + strings.Repeat("x", 2*maxLastLineBytes): strings.Repeat("x", maxLastLineBytes),
	} {
		l := &lastLineReader{in: iotest.HalfReader(strings.NewReader(in))}
		if all, err := io.ReadAll(l); err != nil || string(all) != in {
			t.Fatalf("%q: got %q, %v, want it unchanged", in, all, err)
		}
		if got := l.String(); got != want {
			t.Errorf("%q: got last line %q, want %q", in, got, want)
		}
	}
}

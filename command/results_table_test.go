package command

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestCellsAreText(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "x": "x", "007": "007", "-1.5e3": "-1.5e3", "-1,5": "-1,5", "+3": "+3",
		"=1+1": "'=1+1", "@sum": "'@sum", "-1+2": "'-1+2", "+x": "'+x", "\t=1": "'\t'=1", "a=1": "a=1",
		"a;=1+1;b": "a;'=1+1;b", "a\t@x": "a\t'@x", "a\r\n=1": "a\r\n'=1", `a;"=1"`: `a;'"=1"`, "a; =1": "a;' =1", "1;-2;+3": "1;-2;+3",
	} {
		if got := textCell(in); got != want {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}
}

func TestLastLine(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "a": "a", "a\nb\n": "b", "a\nb\n\n \n": "b", "a\r\nb\r\n": "b", "a\n\xff": "\uFFFD",
		"a\n" + strings.Repeat("x", 2*maxLastLine): strings.Repeat("x", maxLastLine),
	} {
		l := &lastLine{in: iotest.HalfReader(strings.NewReader(in))}
		if all, err := io.ReadAll(l); err != nil || string(all) != in {
			t.Fatalf("%q is passed on as %q, %v", in, all, err)
		}
		if got := l.text(); got != want {
			t.Errorf("the last line of %q is %q, want %q", in, got, want)
		}
	}
}

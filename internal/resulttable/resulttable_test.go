package resulttable

import (
	"fmt"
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
		"chr1\t100\t+\tgeneA": "chr1\t100\t+\tgeneA", `{"flags": "-O2;-g"}`: `{"flags": "-O2;-g"}`, "f(x);-y": "f(x);-y",
		"-x;-y": "'-x;-y", "a;+f(1)": "a;'+f(1)", "a;-cmd|b": "a;'-cmd|b", "a\t-b;c!A1": "a\t'-b;c!A1", "a;-2;f(x)": "a;-2;f(x)",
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
		l := &LastLine{}
		if n, err := io.Copy(l, iotest.OneByteReader(strings.NewReader(in))); err != nil || int(n) != len(in) {
			t.Fatalf("%q: got %d bytes, %v, want all", in, n, err)
		}
		if got := l.String(); got != want {
			t.Errorf("%q: got last line %q, want %q", in, got, want)
		}
	}
}

func TestFields(t *testing.T) {
	for in, want := range map[string]string{
		`{"z": 1.50, "a": "x\ty", "n": null, "l": [1, 2], "b": 12345678901234567890}`: "z=1.50|a=x\ty|n=|l=[1, 2]|b=12345678901234567890|",
		` {"loss": NaN, "min": -Infinity, "note": "NaN"}`:                             "loss=NaN|min=-Infinity|note=NaN|",
		`{}`: "", `{"a": 1} more`: "no", `[1]`: "no", `{'a': 1}`: "no", `{"a": `: "no", "": "no",
	} {
		fields, ok := Fields(in)
		got := ""
		for _, f := range fields {
			got += fmt.Sprintf("%s=%s|", f.Name, f.Value)
		}
		if !ok {
			got = "no"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", in, got, want)
		}
	}
}

func TestHeader(t *testing.T) {
	got := strings.Join(Header([]string{"C", "status"}, []string{"C", "score", "last_line"}), ",")
	if want := "C,status,run_status,exit_code,result_C,score,result_last_line,last_line"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

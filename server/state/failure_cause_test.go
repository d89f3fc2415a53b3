package state

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

func TestCauseLine(t *testing.T) {
	for _, c := range []struct{ stderr, want string }{
		{"", ""},
		{"10%\r20%\rdisk full\n\n", "disk full"},
		{"Traceback (most recent call last):\n  File \"a.py\"\njson.JSONDecodeError: empty\n", "json.JSONDecodeError: empty"},
		{"Error in f(x) : boom\nCalls: g -> f\nExecution halted\n", "Error in f(x) : boom"},
		{"Error in f(x) : \n  boom\nExecution halted\n", "Error in f(x) : boom"},
		{"a.js:1\nTypeError: x is undefined\n    at f (a.js:1:1)\n\nNode.js v20.1.0\n", "TypeError: x is undefined"},
		{"Exception in thread \"main\" a.B: x\n\tat M.m(M.java:3)\nCaused by: a.C: y\n\t... 3 more\n", "Caused by: a.C: y"},
		{"panic: nil map\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:3 +0x1d\nexit status 2\n", "panic: nil map"},
		{"thread 'main' panicked at a.rs:2:5:\nboom\nnote: run with `RUST_BACKTRACE=1` for a backtrace\n",
			"thread 'main' panicked at a.rs:2:5: boom"},
		{"TimeoutError: retrying\nconnected\nno space left on device\n", "no space left on device"},
	} {
		if got := errorline.Find(c.stderr); got != c.want {
			t.Errorf("%q: got %q, want %q", c.stderr, got, c.want)
		}
	}
}

// TestErrorCodesSplitGroups guards against HTTP 404 and 503 sharing one group. Lower levels must still ignore all numbers.
func TestErrorCodesSplitGroups(t *testing.T) {
	for format, wantGroups := range map[string]int{
		"urllib.error.HTTPError: HTTP Error %d: ":          2,
		"HTTPError: %d for url: https://example.com/a.csv": 2,
		"curl: (22) The requested URL returned error: %d":  2,
		"ERROR %d: failed.":                                2,
		"HTTP error %d while fetching":                     2,
		"unexpected response HTTP/1.1 %d":                  2,
		"An error occurred (%d) when calling HeadObject":   2,
		`{"status_code": %d}`:                              2,
		"StatusCode=%d":                                    2,
		"OSError: [Errno %d] failed: '/in/a.csv'":          2,
		"read failed (os error %d)":                        2,
		"child died with exit status -%d":                  2,
		"error code 0x%dF":                                 2,
		"KeyError: %d":                                     1,
		"error: %d rows are invalid":                       1,
		"ERROR %d rows are invalid":                        1,
		"ERROR %d-01-05 no input":                          1,
		"syntax error at line %d":                          1,
		"HTTP Error 404 after %d ms":                       1,
		"unknown barcode %d":                               1,
		"no sample status-%d":                              1,
		"cannot open error%d.log":                          1,
	} {
		for logLevel, want := range map[uint32]int{level.Starts: 1, level.Recovery: wantGroups} {
			for _, inStderr := range []bool{false, true} {
				r := &RunTxn{Run: &Run{}, level: logLevel}
				for i, number := range []int{404, 503} {
					item := ErrorItem{Kind: sheaf.FailStage, Message: fmt.Sprintf(format, number)}
					if inStderr {
						item = ErrorItem{Kind: sheaf.FailExit, ExitCode: 1, Stderr: item.Message}
					}
					r.Failed(i, item)
				}
				if got := len(r.Errors.Groups); got != want {
					t.Errorf("%q at level %d: got %d groups, want %d", format, logLevel, got, want)
				}
			}
		}
	}
}

// FuzzCause: a region reports the general form of a failure, and the home must put that in the same group.
func FuzzCause(f *testing.F) {
	f.Add("cannot parse 'liver.csv': line 17\n")
	f.Add("Error in f(x) :\n  /in/a is singular\nExecution halted\n")
	f.Add("open(a.1b): x.y1.z 3.5e7 v1.2rc3\n")
	f.Add("HTTP/1.1 404, status 5.1 code 0x1f error 2 a.b12345678\n")
	f.Fuzz(func(t *testing.T, stderr string) {
		general := generalize(errorline.Find(stderr))
		if second := generalize(errorline.Find(general)); second != general {
			t.Errorf("%q: got %q the second time, want %q", stderr, second, general)
		}
	})
}

func TestCausesPerMessageAreLimited(t *testing.T) {
	r := &RunTxn{Run: &Run{}, level: level.Recovery}
	for i := range 26 {
		r.Failed(i, ErrorItem{Kind: sheaf.FailExit, ExitCode: 1, Message: "exit code 1", Stderr: fmt.Sprintf("no sample %c", 'a'+i)})
	}
	r.Failed(30, ErrorItem{Kind: sheaf.FailExit, ExitCode: 137, Message: "exit code 137"})
	groups := r.Errors.Groups
	if got := r.Errors.mostCommon(); got.mixed() {
		t.Errorf("got %q as the main cause, want a group with one cause", got.Group.Message)
	}
	if got := groups[len(groups)-1].Group.Message; len(groups) != maxCauses+2 || got != "exit code 137" {
		t.Errorf("got %d groups, the last for %q, want %d and the last for exit code 137", len(groups), got, maxCauses+2)
	}
}

package state

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

func TestCauseLine(t *testing.T) {
	for stderr, want := range map[string]string{
		"":                        "",
		"10%\r20%\rdisk full\n\n": "disk full",
		"Traceback (most recent call last):\n  File \"a.py\"\njson.JSONDecodeError: empty\n":             "json.JSONDecodeError: empty",
		"Error in f(x) : boom\nCalls: g -> f\nExecution halted\n":                                        "Error in f(x) : boom",
		"Error in f(x) : \n  boom\nExecution halted\n":                                                   "Error in f(x) : boom",
		"a.js:1\nTypeError: x is undefined\n    at f (a.js:1:1)\n\nNode.js v20.1.0\n":                    "TypeError: x is undefined",
		"Exception in thread \"main\" a.B: x\n\tat M.m(M.java:3)\nCaused by: a.C: y\n\t... 3 more\n":     "Caused by: a.C: y",
		"panic: nil map\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:3 +0x1d\nexit status 2\n":        "panic: nil map",
		"thread 'main' panicked at a.rs:2:5:\nboom\nnote: run with `RUST_BACKTRACE=1` for a backtrace\n": "thread 'main' panicked at a.rs:2:5: boom",
		"TimeoutError: retrying\nconnected\nno space left on device\n":                                   "no space left on device",
	} {
		if got := CauseLine(stderr); got != want {
			t.Errorf("%q: got %q, want %q", stderr, got, want)
		}
	}
}

// FuzzCause: a region reports the general form of a failure, and the home must put that in the same group.
func FuzzCause(f *testing.F) {
	f.Add("cannot parse 'liver.csv': line 17\n")
	f.Add("Error in f(x) :\n  /in/a is singular\nExecution halted\n")
	f.Add("open(a.1b): x.y1.z 3.5e7 v1.2rc3\n")
	f.Fuzz(func(t *testing.T, stderr string) {
		general := generalize(CauseLine(stderr))
		if again := generalize(CauseLine(general)); again != general {
			t.Errorf("%q: got %q the second time, want %q", stderr, again, general)
		}
	})
}

func TestOneTalkativeCauseLeavesGroupsForOthers(t *testing.T) {
	r := &RunTxn{Run: &Run{}, level: level.Recovery}
	for i := range 26 {
		r.Failed(i, ErrorItem{Kind: sheaf.FailExit, ExitCode: 1, Message: "exit code 1", Stderr: fmt.Sprintf("no sample %c", 'a'+i)})
	}
	r.Failed(30, ErrorItem{Kind: sheaf.FailExit, ExitCode: 137, Message: "exit code 137"})
	groups := r.Errors.Groups
	if got := r.Errors.commonest(); got.mixed() {
		t.Errorf("got %q as the main cause, want a group with one cause", got.Group.Message)
	}
	if got := groups[len(groups)-1].Group.Message; len(groups) != maxCauses+2 || got != "exit code 137" {
		t.Errorf("got %d groups, the last for %q, want %d and the last for exit code 137", len(groups), got, maxCauses+2)
	}
}

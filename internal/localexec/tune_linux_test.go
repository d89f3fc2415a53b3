//go:build !cgo

package localexec

import (
	"os/exec"
	"runtime"
	"testing"
)

// programSlack returns the slack that a program inherits from a new thread.
func programSlack(t *testing.T, reset bool) string {
	output := make(chan string)
	go func() {
		runtime.LockOSThread()
		if reset && !ResetThread() {
			t.Error("the thread was not tuned")
		}
		out, err := exec.Command("cat", "/proc/self/timerslack_ns").Output()
		if err != nil {
			t.Error(err)
		}
		output <- string(out)
	}()
	return <-output
}

func TestTune(t *testing.T) {
	setAll(usual)
	processors := runtime.GOMAXPROCS(0)
	undo := Tune()
	if tuned, reset := programSlack(t, false), programSlack(t, true); tuned != "1000001\n" || reset != "50000\n" ||
		runtime.GOMAXPROCS(0) != 2*processors {
		t.Errorf("slack %q, %q after a reset, %d processors", tuned, reset, runtime.GOMAXPROCS(0))
	}
	undo()
	undo()
	if got := programSlack(t, false); got != "50000\n" || runtime.GOMAXPROCS(0) != processors {
		t.Errorf("afterwards: slack %q, %d processors", got, runtime.GOMAXPROCS(0))
	}
}

func TestSlackOfAnOperatorStays(t *testing.T) {
	setAll(7000)
	defer setAll(usual)
	defer Tune()()
	if ResetThread() || programSlack(t, false) != "7000\n" {
		t.Errorf("the slack is %d", slack())
	}
}

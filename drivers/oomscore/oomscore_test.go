package oomscore_test

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/oomscore"
)

const scorePath = "/proc/self/oom_score_adj"

func readScore(t *testing.T) int {
	t.Helper()
	data, err := os.ReadFile(scorePath)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestTasksScoreAboveTheAgent: whatever score an agent was started with, its tasks score at least 500 above it.
func TestTasksScoreAboveTheAgent(t *testing.T) {
	before := readScore(t)
	task := exec.Command("/bin/sleep", "1000")
	if err := task.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = task.Process.Kill()
		_ = task.Wait()
	}()
	if err := oomscore.Raise(task.Process.Pid); err != nil {
		t.Error(err)
	}
	if got, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", task.Process.Pid)); err != nil ||
		string(got) != fmt.Sprintln(oomscore.Task()) {
		t.Errorf("a task scores %q, %v; want %d", got, err, oomscore.Task())
	}
	t.Cleanup(func() {
		if err := os.WriteFile(scorePath, []byte(strconv.Itoa(before)), 0); err != nil {
			t.Error(err)
		}
	})
	for _, c := range []struct{ started, agent, task int }{
		{0, 0, 500}, {200, 200, 700}, {500, 500, 1000}, {501, 500, 1000}, {1000, 500, 1000},
	} {
		if err := os.WriteFile(scorePath, []byte(strconv.Itoa(c.started)), 0); err != nil {
			t.Fatal(err)
		}
		if err := oomscore.MakeRoom(); err != nil {
			t.Error(err)
		}
		if agent, task := readScore(t), oomscore.Task(); agent != c.agent || task != c.task {
			t.Errorf("started with %d: the agent scores %d and its tasks %d, want %d and %d", c.started, agent, task, c.agent, c.task)
		}
	}
}

package workload_test

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
)

func TestAddPartitionColumn(t *testing.T) {
	w := requesttest.Work(t, requesttest.Local, "--n 2 -- echo {}", "a", "b", "c")
	var spec flagjob.InPlace
	if err := w.DescribeCommand(&spec, nil); err != nil {
		t.Fatal(err)
	}
	template := w.AddPartitionColumn(spec.Split, "number", strconv.Itoa)
	var got []string
	for row := range spec.Split.Rows.All() {
		got = append(got, row[len(row)-1])
	}
	if want := []string{"0", "", "1"}; !slices.Equal(got, want) || !strings.Contains(template, "number1") {
		t.Errorf("got %q and %s, want %q: the first member of each partition has its value", got, template, want)
	}
}

func TestCheckProgram(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("plain", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	ui, _, _ := requesttest.NewUI()
	for want, w := range map[int]*workload.Work{
		workload.NotFound:      requesttest.Work(t, requesttest.Local, "-- no-such-program x"),
		workload.NotExecutable: requesttest.Work(t, requesttest.SSH, "-- ./plain x"),
		exit.Usage:             requesttest.Work(t, requesttest.Local, "-- no-such-program {}", "a"),
		0:                      requesttest.Work(t, requesttest.SSH, "-- no-such-program {}", "a"), // the nodes may have it
	} {
		if err := w.CheckProgram(ui); exit.Code(err) != want {
			t.Errorf("%q: got %v, want exit code %d", w.Request.Command, err, want)
		}
	}
}

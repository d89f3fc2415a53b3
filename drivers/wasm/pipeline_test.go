package wasm

import (
	"fmt"
	"testing"
)

// TestNothingWaitsBehindASlowExecution: short executions are sent to a worker before it has ended the one before them.
// They must not wait there if that one takes long, and its end must not cost them anything.
func TestNothingWaitsBehindASlowExecution(t *testing.T) {
	s := newFixture(t, Options{Lanes: 1})
	short, endless := s.start(noopModule), s.start(loopModule)
	var loops, ids []string
	for round := range 5 {
		for i := range 200 {
			start := s.cloneStart(short)
			if i == 100 {
				start = s.cloneStart(endless)
				loops = append(loops, start.Execution)
			} else {
				ids = append(ids, start.Execution)
			}
			s.Start(start)
		}
		if round%2 == 1 { // while others wait
			s.Stop(loops[round], "", 0)
		}
	}
	for _, id := range ids {
		if x := s.Wait(id).Exited; x.ExitCode != 0 || x.Signal != "" || x.NotStarted {
			t.Fatalf("%s: got %v, want exit code 0", id, x)
		}
	}
	for _, id := range loops {
		s.Stop(id, "", 0)
		if x := s.Wait(id).Exited; x.Signal != "SIGKILL" || x.OutOfMemory {
			t.Errorf("loop %s: got %v, want SIGKILL", id, x)
		}
	}
}

// TestStopPipelinedExecution stops executions at any point between their start and their end. Each must end once, and
// the others must not notice.
func TestStopPipelinedExecution(t *testing.T) {
	s := newFixture(t, Options{Lanes: 2})
	short := s.start(noopModule)
	stopped := map[string]bool{}
	var ids []string
	for i := range 2000 {
		start := s.cloneStart(short)
		s.Start(start)
		ids = append(ids, start.Execution)
		if i%7 == 0 {
			id := fmt.Sprintf("run.%d.1", max(2, s.n-i%40))
			stopped[id] = true
			s.Stop(id, "", 0)
		}
	}
	for _, id := range ids {
		x := s.Wait(id).Exited
		if x.ExitCode != 0 && (!stopped[id] || x.Signal != "SIGKILL") {
			t.Fatalf("%s: got %v with stopped %t, want exit code 0, or SIGKILL if stopped", id, x, stopped[id])
		}
	}
}

// TestClaims: both sides must not get the same execution.
func TestClaims(t *testing.T) {
	driver, file, err := newClaimTable()
	if err != nil {
		t.Fatal(err)
	}
	defer driver.close()
	worker, err := openClaimTable(int(file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer worker.close()
	if err := file.Truncate(0); err == nil {
		t.Error("truncating the shared memory succeeded, want an error: a worker could crash its driver")
	}
	file.Close()
	numbers, taken := make(chan uint64), make(chan int)
	go func() {
		n := 0
		for number := range numbers {
			if worker.take(number) {
				n++
			}
		}
		taken <- n
	}()
	const all = 100_000
	byDriver := 0
	for range all {
		number := driver.offer()
		numbers <- number
		if driver.take(number) {
			byDriver++
		}
	}
	close(numbers)
	if byWorker := <-taken; byDriver+byWorker != all {
		t.Errorf("want %d claims in total, got %d by the driver and %d by the worker", all, byDriver, byWorker)
	}
}

// Command report sums up the JSON files of `go test`: the duration of each suite, and the skipped tests by their reasons. With
// SHEAF_TEST_ALL, it fails if any test has skipped. It always fails after a crash. Its flags choose other reports.
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

const module = "github.com/sheaf-run/agent/"

// minSuiteDuration is the duration from which a suite gets a line of its own.
const minSuiteDuration = 10 * time.Second

func main() {
	promises := flag.String("promises", "", "check that each row in the tables of a Markdown `file` cites a test that has passed")
	repeatable := flag.Bool("repeatable", false, "list the tests that have only timed out or could not start; fail if others have failed")
	durations := flag.Bool("durations", false, "list the slow tests of each package")
	flag.Parse()
	s := newSummary()
	for _, path := range flag.Args() {
		f, err := os.Open(path)
		if err == nil {
			err = errors.Join(s.read(f), f.Close())
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "report:", err)
			os.Exit(1)
		}
	}
	if *promises != "" {
		document, err := os.ReadFile(*promises)
		if err := errors.Join(append(s.unproven(string(document)), err)...); err != nil {
			fmt.Printf("FAIL: %s has promises without a test here:\n%v\n", *promises, err)
			os.Exit(1)
		}
		return
	}
	if *repeatable {
		entries, err := s.failures.repeatable()
		exitOn(err)
		fmt.Println(strings.Join(entries, "\n"))
		return
	}
	if *durations {
		s.printSlowTests(os.Stdout)
		return
	}
	s.printDurations(os.Stdout)
	exitOn(s.failures.crashError())
	if len(s.skipped) == 0 {
		return
	}
	s.printSkipped(os.Stdout)
	if os.Getenv("SHEAF_TEST_ALL") != "" {
		fmt.Println("FAIL: this target provides everything, so no test may skip")
		os.Exit(1)
	}
	fmt.Println("To run them too, with Debian's packages and sudo: make test COMPLETE=1")
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Key                           string  // of an attribute
	Elapsed                       float64 // in seconds
}

type testID struct{ pkg, name string }

type summary struct {
	durations map[string]time.Duration // by package, with its reruns
	messages  map[testID]string        // the last one of each test
	skipped   map[testID]string        // with the reason
	passed    map[string]bool          // by name
	elapsed   map[testID]time.Duration // of tests that have passed
	failures  *failures
}

func newSummary() *summary {
	return &summary{durations: map[string]time.Duration{}, messages: map[testID]string{}, skipped: map[testID]string{},
		passed: map[string]bool{}, elapsed: map[testID]time.Duration{}, failures: newFailures()}
}

// logLine matches the first line of a test's message.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

func (s *summary) read(r io.Reader) error {
	for decoder := json.NewDecoder(r); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return err
		}
		s.failures.add(e)
		id := testID{e.Package, e.Test}
		switch match := logLine.FindStringSubmatch(e.Output); {
		case e.Test == "":
			s.durations[e.Package] += time.Duration(e.Elapsed * float64(time.Second))
		case match != nil:
			s.messages[id] = match[1]
		case e.Action == "skip":
			s.skipped[id] = s.messages[id]
		case e.Action == "pass":
			s.passed[e.Test], s.elapsed[id] = true, time.Duration(e.Elapsed*float64(time.Second))
		}
	}
	return nil
}

// printSlowTests lists the slow packages, each with its slow tests. The time of a test leaves out its parallel subtests.
func (s *summary) printSlowTests(w io.Writer) {
	for _, pkg := range byDecreasingValue(s.durations) {
		if s.durations[pkg] < minSuiteDuration {
			break
		}
		fmt.Fprintf(w, "%5.0f s  %s\n", s.durations[pkg].Seconds(), strings.TrimPrefix(pkg, module))
		tests := map[string]time.Duration{}
		for id, d := range s.elapsed {
			if id.pkg == pkg && d >= minSuiteDuration {
				tests[id.name] = d
			}
		}
		for _, name := range byDecreasingValue(tests) {
			fmt.Fprintf(w, "%5.0f s      %s\n", tests[name].Seconds(), name)
		}
	}
}

func (s *summary) printDurations(w io.Writer) {
	fmt.Fprintf(w, "\nSuites that took %s or more, alongside others:\n", minSuiteDuration)
	for _, pkg := range byDecreasingValue(s.durations) {
		if d := s.durations[pkg]; d >= minSuiteDuration {
			fmt.Fprintf(w, "%8s  %s\n", d.Round(time.Second), strings.TrimPrefix(pkg, module))
		}
	}
}

func (s *summary) printSkipped(w io.Writer) {
	counts := map[string]int{}
	for _, reason := range s.skipped {
		counts[reason]++
	}
	fmt.Fprintf(w, "\nSkipped tests: %d\n", len(s.skipped))
	for _, reason := range byDecreasingValue(counts) {
		fmt.Fprintf(w, "%8d  %s\n", counts[reason], reason)
	}
}

func byDecreasingValue[V cmp.Ordered](m map[string]V) []string {
	return slices.SortedFunc(maps.Keys(m), func(a, b string) int { return cmp.Or(cmp.Compare(m[b], m[a]), strings.Compare(a, b)) })
}

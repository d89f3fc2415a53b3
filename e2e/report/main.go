// Command report sums up the JSON files of `go test`: the duration of each suite, and the skipped tests by their reasons. With
// SHEAF_TEST_ALL, it fails if any test has skipped. With -promises, it checks instead that each row of a document has a passed test.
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

// minSuiteDuration is the duration from which a suite gets a line of its own.
const minSuiteDuration = 10 * time.Second

func main() {
	promises := flag.String("promises", "", "a Markdown `file` whose tables cite tests")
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
	s.printDurations(os.Stdout)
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

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // in seconds
}

type testID struct{ pkg, name string }

type summary struct {
	durations map[string]time.Duration // by package, with its reruns
	messages  map[testID]string        // the last one of each test
	skipped   map[testID]string        // with the reason
	passed    map[string]bool          // by name
}

func newSummary() *summary {
	return &summary{durations: map[string]time.Duration{}, messages: map[testID]string{}, skipped: map[testID]string{},
		passed: map[string]bool{}}
}

// logLine matches the first line of a test's message.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

func (s *summary) read(r io.Reader) error {
	for decoder := json.NewDecoder(r); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return err
		}
		id := testID{e.Package, e.Test}
		switch match := logLine.FindStringSubmatch(e.Output); {
		case e.Test == "":
			s.durations[e.Package] += time.Duration(e.Elapsed * float64(time.Second))
		case match != nil:
			s.messages[id] = match[1]
		case e.Action == "skip":
			s.skipped[id] = s.messages[id]
		case e.Action == "pass":
			s.passed[e.Test] = true
		}
	}
	return nil
}

func (s *summary) printDurations(w io.Writer) {
	fmt.Fprintf(w, "\nSuites that took %s or more, alongside others:\n", minSuiteDuration)
	for _, pkg := range byDecreasingValue(s.durations) {
		if d := s.durations[pkg]; d >= minSuiteDuration {
			fmt.Fprintf(w, "%8s  %s\n", d.Round(time.Second), strings.TrimPrefix(pkg, "github.com/sheaf-run/agent/"))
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

package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// maxRepeatable is how many tests may be repeated. More timeouts than that have a common cause.
const maxRepeatable = 5

var (
	// testLine matches the first line of a message from a file of tests, and not from a harness that prints its logs.
	testLine  = regexp.MustCompile(`^\s+\S+_test\.go:\d+: `)
	crashLine = regexp.MustCompile(`^(panic: |fatal error: |WARNING: DATA RACE)`)
)

// failures has what the events of a run say about its failures. A package is a test without a name.
type failures struct {
	failed, inconclusive, hasOwnMessage map[testID]bool
	hasStarted, crashed                 map[string]bool // by package
	hasFailedBuild                      bool
}

func newFailures() *failures {
	return &failures{failed: map[testID]bool{}, inconclusive: map[testID]bool{}, hasOwnMessage: map[testID]bool{},
		hasStarted: map[string]bool{}, crashed: map[string]bool{}}
}

func (f *failures) add(e event) {
	switch id := (testID{e.Package, e.Test}); {
	case e.Action == "run":
		f.hasStarted[e.Package] = true
	case e.Action == "fail":
		f.failed[id] = true
	case e.Action == "build-fail":
		f.hasFailedBuild = true
	case e.Action == "attr" && e.Key == inconclusive.Attribute:
		f.inconclusive[id] = true
	case crashLine.MatchString(e.Output):
		f.crashed[e.Package] = true
	case e.Test != "" && testLine.MatchString(e.Output):
		f.hasOwnMessage[id] = true
	}
}

// repeatable returns what to run again after a failure, as PACKAGE or PACKAGE:TEST. It returns an error instead if anything has failed for
// another reason than a timeout or its start.
func (f *failures) repeatable() ([]string, error) {
	entries, errs := map[string]bool{}, []error{f.crashError()}
	for id := range f.failed {
		test, _, _ := strings.Cut(id.name, "/") // a subtest may depend on those before it
		switch {
		case f.isConclusive(id):
			errs = append(errs, fmt.Errorf("%s has failed, and not by a timeout", strings.TrimSpace(id.pkg+" "+id.name)))
		case test != "":
			entries[id.pkg+":"+test] = true
		case !f.hasFailedBelow(id):
			entries[id.pkg] = true
		}
	}
	switch err := errors.Join(errs...); {
	case err != nil:
		return nil, err
	case len(entries) == 0:
		return nil, errors.New("the tests could not be run")
	case len(entries) > maxRepeatable:
		return nil, fmt.Errorf("%d tests have timed out or could not start, which is more than %d", len(entries), maxRepeatable)
	}
	return slices.Sorted(maps.Keys(entries)), nil
}

// isConclusive reports whether a failed test or package may have seen a wrong result itself.
func (f *failures) isConclusive(id testID) bool {
	switch {
	case f.inconclusive[id]:
		return false
	case f.hasFailedBelow(id): // the events do not distinguish its errors from its logs
		return f.hasOwnMessage[id]
	case id.name == "": // it has failed after its tests, as for a leak, or it does not compile
		return f.hasStarted[id.pkg] || f.hasFailedBuild
	}
	return true
}

// hasFailedBelow reports whether a subtest of a test has failed, or a test of a package.
func (f *failures) hasFailedBelow(parent testID) bool {
	for id := range f.failed {
		if id.pkg == parent.pkg && id != parent && (parent.name == "" || strings.HasPrefix(id.name, parent.name+"/")) {
			return true
		}
	}
	return false
}

func (f *failures) crashError() error {
	if len(f.crashed) == 0 {
		return nil
	}
	return fmt.Errorf("a panic, a fatal error or a data race in %s", strings.Join(slices.Sorted(maps.Keys(f.crashed)), ", "))
}

//go:build vm

package vm_test

import (
	"bytes"
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// testedPackages are the packages whose tests depend on the kernel, on systemd or on containerd. skip is a pattern for
// those of their tests that cannot run in the machine.
var testedPackages = []struct{ pkg, skip string }{
	{"drivers/cgroup", ""},
	{"client/fingerprint", ""},
	{"drivers/exec", ""},
	{"drivers/trace", "TestGaps/100,000"},           // an emulated processor takes milliseconds for each traced call
	{"drivers/wasm", "TestPrepareRejectsLocations"}, // it names an address outside the machine
}

// TestPackages runs the tests of packages in the machine.
func TestPackages(t *testing.T) {
	m := startMachine(t)
	for _, p := range testedPackages {
		t.Run(p.pkg, func(t *testing.T) { (&node{t, m}).testPackage(p.pkg, "-test.skip", p.skip) })
	}
}

// containerdTests are the driver's tests of limits, file systems and restarts. All of its tests take an hour in the machine.
const containerdTests = "^(TestLimitsAreVisible|TestSameLimits|TestEarlierCgroup|TestKilledBeforeTheAgent|" +
	"TestSnapshotter|TestSnapshotterFallback|TestPooledConfinement|TestKilledDaemon)$"

// TestContainerd runs the driver's tests with the versions of containerd that its users have: Debian's, and two that
// make vm-test builds.
func TestContainerd(t *testing.T) {
	for _, version := range []string{"1.6", "1.7", "2"} {
		t.Run(version, func(t *testing.T) {
			n := &node{t, startMachine(t)}
			if version != "1.6" {
				for _, program := range []string{"containerd", "containerd-shim-runc-v2"} { // they precede Debian's in PATH
					if err := n.m.Copy(filepath.Join("../../bin/tools", "containerd-"+version, program),
						"/usr/local/bin/"+program); err != nil {
						t.Fatal(err)
					}
				}
			}
			t.Log(n.sh("containerd --version"))
			n.testPackage("drivers/containerd", "-test.run", containerdTests)
		})
	}
}

// testPackage runs the tests of a package.
func (n *node) testPackage(pkg string, flags ...string) {
	n.t.Helper()
	r := &testReport{t: n.t}
	code, err := n.m.Test(context.Background(), r, nil, pkg, append(flags, "-test.v", "-test.timeout=30m")...)
	if err != nil {
		n.t.Fatalf("%v\n%s", err, &r.all)
	}
	if code != 0 || r.passed == 0 {
		n.t.Errorf("exit code %d, %d tests passed, failed: %s\n%s", code, r.passed, strings.Join(r.failed, " "), &r.all)
	}
}

// testReport reads the output of tests and logs the end of each.
type testReport struct {
	t      *testing.T
	all    bytes.Buffer
	line   []byte
	passed int
	failed []string
}

var resultLine = regexp.MustCompile(`^--- (PASS|FAIL): (\S+) .*`)

func (r *testReport) Write(p []byte) (int, error) {
	r.all.Write(p)
	r.line = append(r.line, p...)
	for {
		line, rest, found := bytes.Cut(r.line, []byte("\n"))
		if !found {
			return len(p), nil
		}
		r.line = rest
		if end := resultLine.FindSubmatch(line); end != nil {
			r.t.Log(string(end[0]))
			if string(end[1]) == "PASS" {
				r.passed++
			} else {
				r.failed = append(r.failed, string(end[2]))
			}
		}
	}
}

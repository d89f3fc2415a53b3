package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`)
	// A cited test, as in `TestServers/no quorum`. `…/no quorum` is another subtest of the test cited last.
	testCitation = regexp.MustCompile(`\b((?:Test|Fuzz|Benchmark)[A-Z]\w*)(?:/([^` + "`" + `]+))?|…/([^` + "`" + `]+)`)
)

// TestCitedTestsExist: the tests that documents cite are declared, and the names of cited subtests are strings in their package.
func TestCitedTestsExist(t *testing.T) {
	root, files := tracked(t)
	dirs := map[string][]string{} // by test: the directories that declare it
	for _, f := range files {
		if !strings.HasSuffix(f, "_test.go") {
			continue
		}
		path := filepath.Join(root, f)
		source, err := os.ReadFile(path)
		if os.IsNotExist(err) {
			continue
		} else if err != nil {
			t.Fatal(err)
		}
		for _, m := range testDeclaration.FindAllSubmatch(source, -1) {
			dirs[string(m[1])] = append(dirs[string(m[1])], filepath.Dir(path))
		}
	}
	citations := 0
	for _, f := range files {
		if !strings.HasSuffix(f, ".md") {
			continue
		}
		test := ""
		for i, line := range prose(t, filepath.Join(root, f)) {
			for _, span := range code.FindAllString(line, -1) {
				m := testCitation.FindStringSubmatch(span)
				if m == nil || m[1] == "" && (test == "" || !strings.HasPrefix(span, "`…/")) {
					continue
				}
				if m[1] != "" {
					test = m[1]
				}
				citations++
				if subtest := m[2] + m[3]; dirs[test] == nil {
					t.Errorf("%s:%d: there is no test %s", f, i+1, test)
				} else if subtest != "" && !hasTestString(t, dirs[test], subtest) {
					t.Errorf("%s:%d: %s has no subtest %q", f, i+1, test, subtest)
				}
			}
		}
	}
	if citations < 30 {
		t.Errorf("got %d citations, want at least 30", citations)
	}
}

// hasTestString reports whether a test file in one of the directories has the string literal s.
func hasTestString(t *testing.T, dirs []string, s string) bool {
	t.Helper()
	for _, dir := range dirs {
		files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(files, func(f string) bool { return slices.Contains(stringsIn(t, f), s) }) {
			return true
		}
	}
	return false
}

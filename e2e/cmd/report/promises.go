package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// citation matches a cited test, as in `TestServers/no quorum`. `…/no quorum` is another subtest of the test cited last.
var citation = regexp.MustCompile("`(Test[A-Z]\\w*|…)(/[^`]+)?`")

// unproven returns an error for each row in the tables of a document that cites no test that has passed.
func (s *summary) unproven(document string) (errs []error) {
	lines, test := strings.Split(document, "\n"), ""
	for i, line := range lines {
		isHeading := strings.HasPrefix(line, "|-") || i+1 < len(lines) && strings.HasPrefix(lines[i+1], "|-")
		if !strings.HasPrefix(line, "|") || isHeading {
			continue
		}
		var cited []string
		for _, m := range citation.FindAllStringSubmatch(line, -1) {
			if m[1] != "…" {
				test = m[1]
			}
			cited = append(cited, test+strings.ReplaceAll(m[2], " ", "_"))
		}
		if !slices.ContainsFunc(cited, func(name string) bool { return s.passed[name] }) {
			errs = append(errs, fmt.Errorf("line %d: none of the tests %q has passed", i+1, cited))
		}
	}
	return errs
}

package match

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// compare orders two values: as numbers or sizes if both are, or else as versions if both are, or else as strings. For a property called
// version it tries versions first: 6.10 is newer than 6.9 as a version, but less as a number.
func compare(a, b string, versions bool) int {
	orders := [...]func(a, b string) (int, bool){compareNumbers, compareVersions}
	if versions {
		orders[0], orders[1] = orders[1], orders[0]
	}
	for _, order := range orders {
		if o, ok := order(a, b); ok {
			return o
		}
	}
	return strings.Compare(a, b)
}

func compareNumbers(a, b string) (int, bool) {
	x, okX := parseNumber(a)
	y, okY := parseNumber(b)
	return cmp.Compare(x, y), okX && okY
}

// parseNumber parses a number, or a size with its unit as a number of bytes.
func parseNumber(s string) (float64, bool) {
	s = strings.TrimSpace(s)
	if s == "" || (s[0] < '0' || s[0] > '9') && s[0] != '-' && s[0] != '+' && s[0] != '.' {
		return 0, false // ParseFloat accepts "inf" and "nan"
	}
	if v, err := strconv.ParseFloat(s, 64); err == nil {
		return v, true
	}
	if last := s[len(s)-1]; last != 'b' && last != 'B' {
		return 0, false // "2G" is a string: the state machines of all versions must agree
	}
	v, err := sheaf.ParseSize(s)
	return float64(v), err == nil
}

// version holds the numbers of a version. preRelease holds the text after a hyphen if it marks a pre-release: "1.2.0-rc1" comes before
// "1.2.0", while a kernel's "6.1.0-28-amd64" is 6.1.0.
type version struct {
	numbers    []int
	preRelease string
}

// maxNumbers is how many numbers a version may have. A string with more of them is not a version.
const maxNumbers = 6

// preReleasePrefixes lists the words that mark a pre-release.
var preReleasePrefixes = [...]string{"alpha", "beta", "dev", "pre", "rc"}

func parseVersion(s string) (version, bool) {
	s = strings.TrimPrefix(strings.TrimSpace(s), "v")
	end := strings.IndexAny(s, "-+~ ")
	rest := ""
	if end >= 0 {
		s, rest = s[:end], strings.ToLower(s[end+1:])
	}
	var v version
	for part := range strings.SplitSeq(s, ".") {
		n, err := strconv.ParseUint(part, 10, 31)
		if err != nil || len(v.numbers) == maxNumbers {
			return version{}, false
		}
		v.numbers = append(v.numbers, int(n))
	}
	for _, w := range preReleasePrefixes {
		if strings.HasPrefix(rest, w) {
			v.preRelease = rest
		}
	}
	return v, true
}

func compareVersions(a, b string) (int, bool) {
	x, okX := parseVersion(a)
	y, okY := parseVersion(b)
	if !okX || !okY {
		return 0, false
	}
	for i := range max(len(x.numbers), len(y.numbers)) {
		if o := cmp.Compare(component(x.numbers, i), component(y.numbers, i)); o != 0 {
			return o, true
		}
	}
	switch {
	case x.preRelease == "" && y.preRelease != "":
		return 1, true
	case x.preRelease != "" && y.preRelease == "":
		return -1, true
	}
	return strings.Compare(x.preRelease, y.preRelease), true
}

func component(n []int, i int) int {
	if i < len(n) {
		return n[i]
	}
	return 0
}

// Package lazy compiles regular expressions at their first use. A command needs few of the program's hundreds, and compiling all of them
// would take a fifth of its start.
package lazy

import (
	"regexp"
	"sync"
	"testing"
)

// Pattern returns its compiled expression. Its methods are those of [regexp.Regexp].
type Pattern func() *regexp.Regexp

// Regexp is like [regexp.MustCompile]. In a test it compiles immediately, so that no invalid expression goes unnoticed.
func Regexp(expression string) Pattern {
	compile := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
	if testing.Testing() {
		compile()
	}
	return compile
}

// MatchString is [regexp.Regexp.MatchString].
func (p Pattern) MatchString(s string) bool {
	return p().MatchString(s)
}

// Match is [regexp.Regexp.Match].
func (p Pattern) Match(b []byte) bool {
	return p().Match(b)
}

// FindString is [regexp.Regexp.FindString].
func (p Pattern) FindString(s string) string {
	return p().FindString(s)
}

// FindStringIndex is [regexp.Regexp.FindStringIndex].
func (p Pattern) FindStringIndex(s string) []int {
	return p().FindStringIndex(s)
}

// FindStringSubmatch is [regexp.Regexp.FindStringSubmatch].
func (p Pattern) FindStringSubmatch(s string) []string {
	return p().FindStringSubmatch(s)
}

// FindSubmatch is [regexp.Regexp.FindSubmatch].
func (p Pattern) FindSubmatch(b []byte) [][]byte {
	return p().FindSubmatch(b)
}

// FindAllString is [regexp.Regexp.FindAllString].
func (p Pattern) FindAllString(s string, n int) []string {
	return p().FindAllString(s, n)
}

// FindAllStringIndex is [regexp.Regexp.FindAllStringIndex].
func (p Pattern) FindAllStringIndex(s string, n int) [][]int {
	return p().FindAllStringIndex(s, n)
}

// FindAllStringSubmatch is [regexp.Regexp.FindAllStringSubmatch].
func (p Pattern) FindAllStringSubmatch(s string, n int) [][]string {
	return p().FindAllStringSubmatch(s, n)
}

// FindAllStringSubmatchIndex is [regexp.Regexp.FindAllStringSubmatchIndex].
func (p Pattern) FindAllStringSubmatchIndex(s string, n int) [][]int {
	return p().FindAllStringSubmatchIndex(s, n)
}

// ReplaceAllString is [regexp.Regexp.ReplaceAllString].
func (p Pattern) ReplaceAllString(s, replacement string) string {
	return p().ReplaceAllString(s, replacement)
}

// ReplaceAllStringFunc is [regexp.Regexp.ReplaceAllStringFunc].
func (p Pattern) ReplaceAllStringFunc(s string, replace func(string) string) string {
	return p().ReplaceAllStringFunc(s, replace)
}

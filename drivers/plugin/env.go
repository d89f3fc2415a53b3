package plugin

import (
	"slices"
	"unicode/utf8"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// encodeEnv prepares a Start for its message: a string in it must be UTF-8, and a variable may hold the name of any file.
func encodeEnv(s *driverpb.Start) {
	if !slices.ContainsFunc(s.GetEnv(), invalidUTF8) {
		return
	}
	var env []string
	for _, e := range s.GetEnv() {
		if invalidUTF8(e) {
			s.ExactEnv = append(s.ExactEnv, []byte(e))
		} else {
			env = append(env, e)
		}
	}
	s.Env = env
}

func invalidUTF8(s string) bool { return !utf8.ValidString(s) }

// decodeEnv reverses encodeEnv.
func decodeEnv(s *driverpb.Start) {
	if len(s.GetExactEnv()) == 0 {
		return
	}
	for _, e := range s.GetExactEnv() {
		s.Env = append(s.Env, string(e))
	}
	s.ExactEnv = nil
	slices.Sort(s.Env)
}

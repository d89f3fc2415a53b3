package journal

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"
)

// The variables that depend on the place of a task among all others.
const (
	indexVariable = "SHEAF_PARTITION_INDEX"
	countVariable = "SHEAF_PARTITION_COUNT"
)

// notePlace notes whether a command or a script mentions them.
func (s *codeSearch) notePlace(text string) {
	s.readsIndex = s.readsIndex || strings.Contains(text, indexVariable)
	s.readsCount = s.readsCount || strings.Contains(text, countVariable)
}

// ReadsPlace reports whether the command or its scripts mention the index of a task, and the number of tasks. The plan that Start gets
// afterwards must have the same items.
func (j *Journal) ReadsPlace(plan Plan) (index, count bool) {
	j.plan = plan
	s := j.findCode()
	for _, text := range slices.AppendSeq(slices.Concat(s.code.Command, s.code.Env), maps.Values(s.functions)) {
		s.notePlace(text)
	}
	for path, role := range s.roles {
		if role == roleData && fileSize(path) <= maxConfigBytes { // it may be a script without an extension, or a makefile
			s.notePlace(s.readSource(path))
		}
	}
	for item := 0; plan.Commands && item < plan.Items; item++ {
		s.notePlace(plan.Name(item))
	}
	return s.readsIndex, s.readsCount
}

// scanCount records the number of tasks if they read it, and describes a change.
func (j *Journal) scanCount() (changes []string) {
	if !j.search.readsCount {
		return nil
	}
	f := &codeFile{Path: inheritedPrefix + countVariable, Role: roleVariable, Generated: true,
		Stamp: stamp{Content: xxh3.HashString(strconv.Itoa(j.plan.Units))}}
	j.code = append(j.code, f)
	if old := j.earlier.code[f.Path]; old != nil && old.Stamp != f.Stamp {
		return []string{"$" + countVariable + " is different"}
	}
	return nil
}

package journal

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// The variables that depend on the place of a task among all others.
const (
	indexVariable = "SHEAF_PARTITION_INDEX"
	countVariable = "SHEAF_PARTITION_COUNT"
)

// ReadsPlace reports whether the command or a file that it names mentions the index of a task, and the number of tasks. The plan that
// Start gets afterwards must have the same items.
func (j *Journal) ReadsPlace(plan Plan) (index, count bool) {
	j.setPlan(plan)
	search := func(text string) {
		index, count = index || strings.Contains(text, indexVariable), count || strings.Contains(text, countVariable)
	}
	for text := range j.commandTexts() {
		search(text)
	}
	for _, assignment := range j.opts.Command.Env {
		search(assignment)
	}
	for path, role := range j.words.roles {
		if role == roleData || role == roleProgram {
			search(scriptscan.ReadText(path))
		}
	}
	j.readsCount = count
	return index, count
}

// commandTexts returns the arguments of the command, the functions that it calls, and its items if they are commands.
func (j *Journal) commandTexts() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, text := range slices.AppendSeq(slices.Clone(j.opts.Command.Args), maps.Values(j.words.bodies)) {
			if !yield(text) {
				return
			}
		}
		for item := 0; j.plan.Commands && item < j.plan.Items; item++ {
			if !yield(j.plan.Name(item)) {
				return
			}
		}
	}
}

// compareCount compares the number of tasks, if they read it.
func (j *Journal) compareCount(change *commandChange) {
	if !j.readsCount {
		return
	}
	if _, same := j.addValue(inheritedPrefix+countVariable, roleVariable, xxh3.HashString(strconv.Itoa(j.plan.Units))); !same {
		change.add(roleVariable, "$%s changed", countVariable)
	}
}

package run

import "testing"

func TestMemory(t *testing.T) {
	// The task holds about {x} MiB. It waits until it is killed unless the attempt is the given one: samples are too rare for a short peak.
	const task = `'echo >> tries{x}; echo start {x}; [ {x} = 1 ] || [ $(wc -l < tries{x}) = 3 ] || ` +
		`{ head -c {x}M /dev/zero; sleep 600; } | tail'`
	runScenarios(t, []scenario{
		{"grows", `agent run -sweep x=200,1 -memory 32M -max-memory 1G -stop-after 1 -- ` + task + ` 2>&1; echo $?; wc -l < tries200`,
			"start 200\nstart 1\n0\n3\n"},
		{"too little", `agent run -sweep x=200 -memory 32M -max-memory 64M -- ` + task + ` 2>&1 | grep -c -e -max-memory.64M,`, "1\n"},
		{"hint", `agent run -sweep x=200 -memory 32M -- ` + task + ` 2>&1 | grep -c 'with -max-memory 256MiB'`, "1\n"},
		{"stdin", `echo data | agent run -max-memory 1G -- cat; echo $?`, "2\n"},
		{"below", `agent run -sweep x=1 -memory 2G -max-memory 1G -- true 2>&1 | head -1`,
			"error: -max-memory: the maximum of 1GiB is below the task's memory of 2GiB\n"},
	})
}

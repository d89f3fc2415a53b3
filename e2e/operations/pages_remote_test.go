package operations

import "strings"

// remotePages has the setups of the pages about other machines, buckets and drivers.
var remotePages = map[string]pageSetup{
	"software": {agent: "agent dev"},
	"buckets": {after: map[string]string{
		"Buckets": `agent run 's3://lake/{thumbs,errors}/*/*' -- cat | xargs | grep -x 'ERROR down pixels'`}},
	"direct": {example: true},
	"via": {varying: []string{"From your laptop"},
		after: map[string]string{"From your laptop": `grep -x 3,succeeded,0,9 runs/results.csv
			timeout 60 sh -c 'until grep JobId /run/slurm/jobs; do sleep 0.2; done'`}},
	"devices": {agent: "agent dev"},
	"drivers": {example: true, swap: func(s *site) [2]string {
		return [2]string{"2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae",
			strings.Fields(s.run("drivers", "sha256sum example"))[0]}
	}},
}

package operations

// referencePages has the setups of the other reference pages.
var referencePages = map[string]pageSetup{
	"jobspec": {example: true, after: map[string]string{
		"Jobs from flags": "agent job init && agent job run -o counted job.hcl && grep GPL-3 counted/outputs/counts/*"}},
	"agent":    {},
	"api":      {after: map[string]string{"The HTTP API": "grep -x 3,succeeded,0,9 results.csv && grep -x 16 4.txt"}},
	"bacalhau": {agent: "agent dev", after: map[string]string{"Coming from Bacalhau": "[ $(cat result/outputs/sums/*/* | wc -l) = 6 ]"}},
}

package operations

// referencePages has the setups of the other reference pages, and of the guides to the HTTP API and to other tools.
var referencePages = map[string]pageSetup{
	"jobspec": {example: true, after: map[string]string{
		"Jobs from flags": "agent job init && agent job run -o counted job.hcl && grep GPL-3 counted/outputs/counts/*"}},
	"agent": {},
	"api": {waits: map[string]string{"curl -fsS localhost:7610/v1/job/squares-1/stdout": "agent job wait squares-1"},
		after: map[string]string{"The HTTP API": "grep -x 3,succeeded,0,9 results.csv && grep -x 16 4.txt"}},
	"http": {agent: "agent start -config /etc/sheaf.d", swap: [2]string{"10.20.0.11", "127.0.0.1"},
		before: map[string]string{
			"How do I submit a job by HTTP, with a token?": `agent acl policy apply first first.hcl
				export TOKEN=$(agent acl token create -name first -policy first -q); cp /var/lib/sheaf/keys/ca.pem .`,
			"Create a token": "unset TOKEN; rm ca.pem"},
		after: map[string]string{
			"Fetch the result": `for path in archive stdout 'logs?partition=0&stderr=true'; do
				curl -fsS --cacert ca.pem -H "Authorization: Bearer $TOKEN" -o fetched "$API/job/greet-1/$path"; done`,
			"When a request is rejected": `curl -fsS --cacert ca.pem -H "Authorization: Bearer $TOKEN" -X PUT $API/jobs -F id=greet-1 \
				-F jobspec=@greet.hcl -F file=@greet.sh -F var=name=world | jq -e '.run.id == "greet-1" and (.created | not)'`}},
	"other-tools": {after: map[string]string{"Bacalhau": "[ $(cat result/outputs/sums/*/* | wc -l) = 6 ]"}},
}

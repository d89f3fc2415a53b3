package operations

// remotePages has the setups of the pages about other machines, buckets and drivers.
var remotePages = map[string]pageSetup{
	"ssh-and-slurm": {varying: []string{"From your laptop"},
		after: map[string]string{"From your laptop": `grep -x 3,succeeded,0,9 runs/results.csv
			timeout 60 sh -c 'until grep JobId /run/slurm/jobs; do sleep 0.2; done'`}},
	"buckets": {example: true, after: map[string]string{
		"Resuming and deleting": `agent run 's3://lake/{thumbs,errors}/*/*' -- cat | xargs | grep -x 'ERROR down pixels'`}},
	"bucket-credentials": {
		waits: map[string]string{"agent run": `timeout 60 sh -c 'until agent node list -json | grep lake; do sleep 0.2; done'`},
		after: map[string]string{"Prove that it works": `systemctl stop sheaf
			AWS_ENDPOINT_URL=https://s3.example.org:9000 AWS_ACCESS_KEY_ID=sheaf AWS_SECRET_ACCESS_KEY=drowssap \
				agent run 's3://results/proof/**/counts/a.txt' -- cat | grep -x 2`}},
	"remote-reference": {example: true},
	"drivers": {example: true,
		before: map[string]string{"Software": "cd project"},
		after:  map[string]string{"Software": "cd"},
		lookup: [2]string{"2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae", "sha256sum example"}},
}

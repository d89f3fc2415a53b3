package operations

// commandPages has the setups of the pages about agent run.
var commandPages = map[string]pageSetup{
	"run-reference": {swap: [2]string{"1..2000", "1..20"}, varying: []string{"Long runs"},
		after: map[string]string{
			"Pieces":            "zcat big.fastq.gz | cmp - big.fasta && ls clean/*.parquet",
			"Long runs":         "agent job wait . && grep -x 20,succeeded,0,40 runs/results.csv",
			"Limiting the rate": "grep -x b@example.com enriched/2",
		}},
}

package operations

// commandPages has the setups of the pages about agent run.
var commandPages = map[string]pageSetup{
	"tables": {after: map[string]string{"Pieces of a large file": "zcat big.fastq.gz | cmp - big.fasta && ls clean/*.parquet"}},
	"long-runs": {swap: func(*site) [2]string { return [2]string{"1..2000", "1..20"} }, varying: []string{"Long runs"},
		after: map[string]string{
			"Long runs":      "agent job wait . && grep -x 20,succeeded,0,40 runs/results.csv",
			"Limit the rate": "grep -x b@example.com enriched/2",
		}},
}

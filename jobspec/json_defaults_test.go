package jobspec

import "testing"

// An affinity without a weight had no effect in JSON.
func TestWeightOfAffinityInJSON(t *testing.T) {
	job, diags := decodeJSON(Source{Data: []byte(`{"name":"j","task":{"name":"t","driver":"mock"},
		"affinities":[{"attribute":"${node.name}"},{"attribute":"${node.class}","weight":0}]}`)}, nil)
	if len(diags) > 0 {
		t.Fatal(diags)
	}
	if got := job.Affinities; got[0].Weight != defaultWeight || got[1].Weight != 0 {
		t.Errorf("got %+v, want the weights %d and 0", got, defaultWeight)
	}
}

package state

import (
	"encoding/json"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRegionsUseSameBasePath: the default of base_path depends on the number of inputs. It is the same in each region,
// although each lists only its own.
func TestRegionsUseSameBasePath(t *testing.T) {
	in := func(region string) sheaf.Input { return sheaf.Input{Name: region, Mount: "/" + region, Region: region} }
	for _, c := range []struct {
		name, base, want string
		inputs           []sheaf.Input
	}{
		{"several inputs", "", "/", []sheaf.Input{in("eu"), in("us")}},
		{"one input", "", "", []sheaf.Input{in("us")}},
		{"as written", "/us", "/us", []sheaf.Input{in("eu"), in("us")}},
	} {
		r := &Run{Job: &sheaf.Job{Split: &sheaf.Split{Glob: "/*", BasePath: c.base}, Inputs: c.inputs, Multiregion: &sheaf.Multiregion{}}}
		var elsewhere sheaf.Job
		if err := json.Unmarshal(EncodeJob(r.ListingJob("us")), &elsewhere); err != nil {
			t.Fatal(err)
		}
		for where, job := range map[string]*sheaf.Job{"home": shard.ListingJob(r.Job, "us"), "us": &elsewhere} {
			if job.Split.BasePath != c.want || len(job.Inputs) != 1 || job.Inputs[0].Name != "us" || job.Multiregion != nil {
				t.Errorf("%s, %s: got base_path %q and inputs %+v, want %q and only input us",
					c.name, where, job.Split.BasePath, job.Inputs, c.want)
			}
		}
	}
}

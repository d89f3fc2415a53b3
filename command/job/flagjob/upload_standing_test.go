package flagjob_test

import (
	"testing"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStandingJobUploadsOnlyWhatItStates: an upload would hide all later files from the runs of a schedule or trigger.
func TestStandingJobUploadsOnlyWhatItStates(t *testing.T) {
	for name, tt := range map[string]struct {
		job                  sheaf.Job
		isStated, isRejected bool
	}{
		"schedule": {job: sheaf.Job{Periodic: &sheaf.Periodic{}}, isRejected: true},
		"trigger":  {job: sheaf.Job{Trigger: &sheaf.Trigger{}}, isRejected: true},
		"stated":   {job: sheaf.Job{Periodic: &sheaf.Periodic{}}, isStated: true},
		"one run":  {},
	} {
		b := new(flagjob.Builder)
		b.Upload, b.IsLasting = true, true
		tt.job.Inputs = []sheaf.Input{{Name: "in", Source: "file:///data", Upload: tt.isStated}}
		if err := b.ApplyUpload(&tt.job); (err != nil) != tt.isRejected {
			t.Errorf("%s: got %v, want an error: %t", name, err, tt.isRejected)
		}
	}
}

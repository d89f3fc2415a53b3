package sheaf

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestStatedZerosSurviveJSON(t *testing.T) {
	newJob := func() *Job {
		return &Job{Inputs: []Input{{}}, Outputs: []Output{{}}, Split: &Split{}, Reduce: &Reduce{Outputs: []Output{{}}}}
	}
	set := newJob()
	set.Inputs[0].Latest, set.Outputs[0].Header, set.Split.Header, set.Split.SkipHidden, set.Task.AwaitBackground = true, 1, 2, true, true
	jobs := []*Job{newJob(), set}
	for i := range newJob().StatedZeros() {
		job := newJob()
		*job.StatedZeros()[i] = true
		jobs = append(jobs, job)
	}
	for _, job := range jobs {
		var got Job
		data, err := json.Marshal(job)
		if err == nil {
			err = json.Unmarshal(data, &got)
		}
		if err != nil || !reflect.DeepEqual(&got, job) {
			t.Errorf("%s: got %+v, %v, want %+v", data, got, err, job)
		}
	}
}

package sheaf

import "slices"

// Broadcasts returns the broadcast inputs of a job.
func (j *Job) Broadcasts() []Input {
	var inputs []Input
	for _, in := range j.Inputs {
		if in.Broadcast {
			inputs = append(inputs, in)
		}
	}
	return inputs
}

// WithoutBroadcasts returns the job as its split sees it. That is the job itself if it has no broadcast inputs.
func (j *Job) WithoutBroadcasts() *Job {
	isBroadcast := func(in Input) bool { return in.Broadcast }
	if !slices.ContainsFunc(j.Inputs, isBroadcast) {
		return j
	}
	clone := *j
	clone.Inputs = slices.DeleteFunc(slices.Clone(j.Inputs), isBroadcast)
	return &clone
}

// CutBroadcasts divides a shard of a job into the partition's own data and the broadcast inputs. Every shard has one directory atom
// for each broadcast input, so that fingerprints and staging check its identity like any other.
func (s Shard) CutBroadcasts(j *Job) (own, broadcasts Shard) {
	own, broadcasts = s, Shard{Index: s.Index}
	inputs := j.Broadcasts()
	if len(inputs) == 0 {
		return own, broadcasts
	}
	own.Data = make([]Datum, 0, len(s.Data))
	for _, d := range s.Data {
		if len(d.Atoms) == 1 && slices.ContainsFunc(inputs, func(in Input) bool { return in.Name == d.Atoms[0].Input }) {
			broadcasts.Data = append(broadcasts.Data, d)
		} else {
			own.Data = append(own.Data, d)
		}
	}
	return own, broadcasts
}

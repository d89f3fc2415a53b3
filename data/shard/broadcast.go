package shard

// WithBroadcasts sets v to a shard followed by the atoms of broadcast inputs, each as a datum. They do not count towards Bytes.
// v reuses its own slices, and shares none with the shard.
func (v *View) WithBroadcasts(own *View, broadcasts []Atom) {
	atoms, ends, keys := v.Atoms[:0], v.Ends[:0], v.Keys[:0]
	*v = *own
	v.Atoms, v.Ends, v.Keys = append(append(atoms, own.Atoms...), broadcasts...), nil, append(keys, own.Keys...)
	if own.Ends != nil {
		v.Ends = append(ends, own.Ends...)
	}
	for i := range broadcasts {
		if own.Ends != nil {
			v.Ends = append(v.Ends, int32(len(own.Atoms)+i+1))
		}
		if len(own.Keys) > 0 {
			v.Keys = append(v.Keys, "")
		}
	}
}

// CutBroadcasts returns a view without the n broadcast inputs at its end, and their atoms.
func (v *View) CutBroadcasts(n int) (own *View, broadcasts []Atom) {
	if n == 0 || n > len(v.Atoms) {
		return v, nil
	}
	cut := *v
	cut.Atoms, broadcasts = v.Atoms[:len(v.Atoms)-n], v.Atoms[len(v.Atoms)-n:]
	cut.Bytes = distinctBytes(cut.Atoms)
	if len(v.Ends) >= n {
		cut.Ends = v.Ends[:len(v.Ends)-n]
	}
	if len(v.Keys) >= n {
		cut.Keys = v.Keys[:len(v.Keys)-n]
	}
	return &cut, broadcasts
}

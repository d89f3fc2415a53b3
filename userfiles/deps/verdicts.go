package deps

// The tracer of 0.4.0 has stored verdicts instead of facts. Each is read as the facts that lead to it.

// inputUses are the bits that mean the same in both.
const inputUses = Opened | Executed | InPath

// The other bits of a Use in 0.4.0.
const (
	writtenVerdict Use = 8 << iota
	appendedVerdict
	truncatedVerdict
	temporaryVerdict
	sharedVerdict
)

var verdictFacts = []struct{ verdict, facts Use }{
	{appendedVerdict, Appended}, {truncatedVerdict, Truncated}, {temporaryVerdict, Created | Removed}, {sharedVerdict, Shared},
}

func fromVerdict(a Access) Access {
	verdict := a.Use
	if a.Use &= inputUses; verdict&writtenVerdict == 0 {
		return a
	}
	a.Use, a.Before = a.Use|Changed, Stamp{Kind: Unknown}
	for _, row := range verdictFacts {
		if verdict&row.verdict != 0 {
			a.Use |= row.facts
		}
	}
	return a
}

// EncodeVerdicts returns the stored form of a trace that a command of 0.4.0 can read.
func (t *Trace) EncodeVerdicts() []byte { return t.encode(true) }

func toVerdicts(list []Access) (verdicts []Access) {
	for _, a := range list {
		if a.isIdleAppend() {
			continue
		}
		v := Access{Path: a.Path, Use: a.Use & inputUses, Stamp: a.Stamp}
		if v.Stamp.Mode = 0; v.Stamp.Kind == SampledFile || v.Stamp.Kind == UnreadFile {
			v.Stamp.Kind = LargeFile // it stays equal while its Version does
		}
		if a.IsTemporary() {
			a.Use |= Created | Removed
		}
		if a.change() != Unchanged {
			v.Use |= writtenVerdict
			for _, row := range verdictFacts {
				if a.Use&row.facts == row.facts {
					v.Use |= row.verdict
				}
			}
		}
		verdicts = append(verdicts, v)
	}
	return verdicts
}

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

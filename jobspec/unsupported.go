package jobspec

import "github.com/sheaf-run/agent/sheaf"

// unsupportedFeature is a feature that this version parses and checks, but cannot run yet.
type unsupportedFeature struct {
	syntax string // as users write it
	field  string // JSON path below a task
	hint   string
	usedBy func(*sheaf.Task) bool
}

// unsupportedFeatures lists all of them. When a version adds support for a feature, only its row is removed.
var unsupportedFeatures = []unsupportedFeature{
	{`network = "bridge"`, "network", `write network = "host" or "none"`, func(t *sheaf.Task) bool {
		return t.Network == sheaf.NetworkBridge
	}},
}

// unsupportedFeatures reports the features of the task at path that need a later version.
func (c *checker) unsupportedFeatures(path string, t *sheaf.Task) {
	for _, f := range unsupportedFeatures {
		if f.usedBy(t) {
			c.errs = append(c.errs, sheaf.Unsupported.New(f.syntax+" is not supported in this version").WithField(path+"."+f.field).
				WithHint(f.hint))
		}
	}
}

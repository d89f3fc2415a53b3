package schemes

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// cidInPath matches a path from its first name that looks like a CID of version 0, or of version 1 in the usual base 32.
var cidInPath = lazy.Regexp(`(?:^|/)((?:Qm[1-9A-HJ-NP-Za-km-z]{44}|baf[a-z2-7]{56,})(?:/.*)?)$`)

// CIDHint returns the remedy for a missing path that may be a CID without its scheme, or else "".
func CIDHint(path string) string {
	m := cidInPath.FindStringSubmatch(strings.TrimSuffix(path, "/"))
	if m == nil {
		return ""
	}
	return "to read a CID, write ipfs://" + m[1]
}

package ipfs

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// gatewayVariable names the user's gateway, for all IPFS tools.
const gatewayVariable = "IPFS_GATEWAY"

// userGatewayHint is the remedy if the user has no gateway that works.
const userGatewayHint = "start `ipfs daemon`, or name a gateway: export " + gatewayVariable + "=http://127.0.0.1:8080"

// userGateways returns the gateways of IPFS_GATEWAY, or else of the file that Kubo keeps while its daemon runs. There is no default: a
// public gateway would learn what the user reads.
func userGateways() (gatewayList, error) {
	origin, text := gatewayVariable, os.Getenv(gatewayVariable)
	if strings.TrimSpace(text) == "" {
		home, _ := os.UserHomeDir() // without one, there is no file
		origin = filepath.Join(cmp.Or(os.Getenv("IPFS_PATH"), filepath.Join(home, ".ipfs")), "gateway")
		data, _ := os.ReadFile(origin) // the error below names it
		text = string(data)
	}
	urls := strings.Fields(text)
	if len(urls) == 0 {
		return gatewayList{}, sheaf.Denied.Errorf("no gateway to IPFS: %s is not set, and %q names none", gatewayVariable, origin).
			WithField("source").WithHint(userGatewayHint)
	}
	return parseGateways(urls, origin, userGatewayHint)
}

package agent

import (
	"sync"

	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/server/rpc"
)

// secretKeys returns a function that loads the keys of secrets. The configured file is read for every use, so that replacing keys
// needs no restart, and once here, so that a bad file is reported at startup. A server that bootstraps its cluster alone creates
// its own key: next to its log or, without a data directory, in memory. Other servers have no keys until configured.
func (a *Agent) secretKeys() (rpc.Keys, error) {
	file := a.conf.Server.SecretsKeyFile
	switch {
	case file != "":
		if _, err := seal.Load(file); err != nil {
			return nil, err
		}
		return func() (*seal.Keys, error) { return seal.Load(file) }, nil
	case a.conf.bootstrapExpect() != 1:
		return nil, nil
	case a.conf.DataDir == "":
		return sync.OnceValues(a.newTemporaryKeys), nil
	}
	stageCtx := dataPath(a.conf.DataDir, "server/secrets.key")
	return func() (*seal.Keys, error) { return seal.LoadOrCreate(stageCtx) }, nil
}

// newTemporaryKeys returns a key that ends with the process, and that knows the secrets of the command in every namespace.
func (a *Agent) newTemporaryKeys() (*seal.Keys, error) {
	keys, err := seal.Parse([]byte(seal.NewKey()))
	if err != nil {
		return nil, err
	}
	keys.Held = func(label string) []byte { return a.opts.Secrets[rpc.SecretName(label)] }
	return keys, nil
}

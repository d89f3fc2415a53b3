package plugin

import (
	"encoding/json"
	"fmt"
	"os"
)

// optionsVariable is the environment variable with the plugin's options from the agent's configuration.
const optionsVariable = "SHEAF_PLUGIN_CONFIG"

// Setting returns the variable that [Options] reads in the plugin's process, for Config.Env.
func Setting(options map[string]string) string {
	b, err := json.Marshal(options)
	if err != nil {
		panic(fmt.Sprintf("plugin: encode options: %v", err))
	}
	return optionsVariable + "=" + string(b)
}

// Options returns the `config` of the plugin's block in the agent's configuration; nil if there is none. It
// is called in the plugin's process.
func Options() (map[string]string, error) {
	value := os.Getenv(optionsVariable)
	if value == "" {
		return nil, nil
	}
	var m map[string]string
	if err := json.Unmarshal([]byte(value), &m); err != nil {
		return nil, fmt.Errorf("read %s: %w", optionsVariable, err)
	}
	return m, nil
}

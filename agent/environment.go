package agent

import (
	"fmt"
	"os"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
)

// configContext is what expressions of a configuration may use: env("NAME") is a variable of the agent's environment, for example
// a pod's address. It must be set, so that a typo does not leave an argument empty.
var configContext = &hcl.EvalContext{Functions: map[string]function.Function{
	"env": function.New(&function.Spec{
		Params: []function.Parameter{{Name: "name", Type: cty.String}},
		Type:   function.StaticReturnType(cty.String),
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			name := args[0].AsString()
			value, ok := os.LookupEnv(name)
			if !ok {
				return cty.NilVal, function.NewArgError(0, fmt.Errorf("environment variable %q is not set", name))
			}
			return cty.StringVal(value), nil
		},
	}),
}}

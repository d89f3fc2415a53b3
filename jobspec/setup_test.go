package jobspec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
)

func TestSetupErrors(t *testing.T) {
	const exec = "driver = \"exec\"\nconfig { command = \"x\" }\n"
	const script = "setup {\ncommand = \"./i.sh -v\"\nfiles = [\"./i.sh\"]\n}\n"
	for task, want := range map[string]string{
		exec + script: "<nil>",
		exec + script + `file "i.sh" { content = "x" }`:                                        "is not executable",
		exec + script + "file \"i.sh\" {\ncontent = \"#!/bin/sh\\r\\n\"\nexecutable = true\n}": "Windows line endings",
		exec + `setup {}`:                                               "setup has no command",
		exec + `setup { command = "./i.sh" }`:                           "not among its files",
		exec + "setup {\ncommand = \"x\"\nfiles = [\"../a\"]\n}":        "job.hcl:7:",
		"driver = \"wasm\"\nconfig { module = \"/m.wasm\" }\n" + script: "does not support setup",
	} {
		src := Source{Name: "job.hcl", Dir: "/p", Data: []byte("job \"j\" {\ntask \"t\" {\n" + task + "\n}\n}")}
		if _, _, err := Parse(t.Context(), src, Options{Drivers: schema.BuiltIn()}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngot %v, want %q", task, err, want)
		}
	}
}

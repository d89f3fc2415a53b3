package jobspec

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// evalArgs evaluates a job with these args. The jobspec may begin with other blocks.
func evalArgs(t interface {
	Helper()
	Fatalf(string, ...any)
}, before, args string, opts Options) ([]any, Warnings) {
	t.Helper()
	text := before + "\njob \"j\" {\n  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"true\"\n      args    = " +
		args + "\n    }\n  }\n}\n"
	opts.Drivers = drivers
	job, warnings, err := Eval(source(text), opts)
	if err != nil {
		t.Fatalf("%v", err)
	}
	// Warnings without a file are about variables that these args do not read.
	return job.Task.Config["args"].([]any), slices.DeleteFunc(warnings, func(w Diagnostic) bool { return w.File == "" })
}

// TestNumbersAsStrings: numbers must not lose digits when they become text, as in 1.10, 08001 and 1234567890123456789.
func TestNumbersAsStrings(t *testing.T) {
	const before = `
variable "given" {
}
variable "text" {
  type = string
}
variable "number" {
  type = number
}
variable "list" {
  type = list(string)
}
variable "env" {
  type = map(number)
}
variable "untyped" {
  default = 3.10
}
variable "default" {
  type    = string
  default = 1.50
}
locals {
  zip  = 08001
  map  = { 1.10 = "by key", v = 2.20 }
  list = [1.10, 2, 3.30]
}
`
	opts := Options{
		Vars:     map[string]string{"given": "1.10", "number": "2.50", "list": "[1.10, 007]"},
		VarFiles: []Source{{Name: "vars.hcl", Data: []byte("text = 4.40\n")}},
		Env:      []string{`SHEAF_VAR_env={ a = 0.10 }`},
	}
	for expression, want := range map[string]string{
		`1.10`:                                 "1.10",
		`-1.10`:                                "-1.10",
		`(08001)`:                              "08001",
		`1234567890123456789`:                  "1234567890123456789",
		`0.12345678901234567890123`:            "0.12345678901234567890123",
		`1234567890123456788 + 1`:              "1234567890123456789",
		`1.10 + 1`:                             "2.1",
		`1.10 * 1`:                             "1.1",
		`-(1.10)`:                              "-1.1",
		`1 / 3`:                                "0.3333333333333333",
		`"v${1.10}"`:                           "v1.10",
		`"${1.10}"`:                            "1.10",
		`"${1.10}-${partition.index}"`:         "1.10-${partition.index}",
		`"v${true ? 1.10 : "x"}"`:              "v1.10",
		`1.10 > 1.0 ? 1.10 : 2.20`:             "1.10",
		`1.10 == 1.1 ? "same" : "other"`:       "same",
		`08 == 8 ? 1.1 : 2`:                    "1.1",
		`var.given`:                            "1.10",
		`var.text`:                             "4.40",
		`var.number`:                           "2.50",
		`var.number * 2`:                       "5",
		`var.list[0]`:                          "1.10",
		`var.list[1]`:                          "007",
		`var.env.a`:                            "0.10",
		`var.untyped`:                          "3.10",
		`"python${var.untyped}"`:               "python3.10",
		`var.default`:                          "1.50",
		`local.zip`:                            "08001",
		`local.map[1.10]`:                      "by key",
		`local.map["1.10"]`:                    "by key",
		`lookup(local.map, 1.10, "")`:          "by key",
		`local.map.v`:                          "2.20",
		`local.list[00]`:                       "1.10",
		`element(local.list, 2)`:               "3.30",
		`join(",", local.list)`:                "1.10,2,3.30",
		`join(",", [for x in local.list : x])`: "1.10,2,3.30",
		`join(",", [for x in local.list : x * 2])`:               "2.2,4,6.6",
		`join(",", keys({ for x in local.list : x => x }))`:      "1.10,2,3.30",
		`"%{for x in local.list}${x};%{endfor}"`:                 "1.10;2;3.30;",
		`join(",", concat(local.list, [08001]))`:                 "1.10,2,3.30,08001",
		`max(1.10, 1.05)`:                                        "1.10",
		`ceil(1.10)`:                                             "2",
		`length([1.10])`:                                         "1",
		`upper(1.10)`:                                            "1.10",
		`replace(08001, "0", "o")`:                               "o8oo1",
		`format("%s and %v", 1.10, 08001)`:                       "1.10 and 08001",
		`format("%d, %.1f and %05.2f", 08001, 1.10, 1.10)`:       "8001, 1.1 and 01.10",
		`format("%s", 1234567890123456789)`:                      "1234567890123456789",
		`join(" ", formatlist("v%s", [1.10, 2.20]))`:             "v1.10 v2.20",
		`jsonencode({ v = 1.10, n = -2.50, l = [1.0, "1.10"] })`: `{"l":[1.0,"1.10"],"n":-2.50,"v":1.10}`,
		`jsonencode(1234567890123456789)`:                        "1234567890123456789",
		`jsondecode("{\"v\":1.10}").v`:                           "1.10",
		`jsondecode("[1.10, true, null, \"x\"]")[3]`:             "x",
		`parseint("08", 10)`:                                     "8",
		`parseint("1010", 02)`:                                   "10",
	} {
		got, warnings := evalArgs(t, before, "["+expression+"]", opts)
		if got[0] != want || len(warnings) > 0 {
			t.Errorf("%s: got %q, want %q; warnings %v", expression, got[0], want, warnings)
		}
	}
}

// TestChangedNumbersWarn: a number with an exponent is passed on in digits, as programs expect it, and JSON does
// not allow leading zeros. Both cause a warning.
func TestChangedNumbersWarn(t *testing.T) {
	for expression, want := range map[string]string{
		`12e5`:                "1200000",
		`"v${1e3}"`:           "v1000",
		`jsonencode([08001])`: "[8001]",
	} {
		got, warnings := evalArgs(t, "", "["+expression+"]", Options{})
		if got[0] != want || len(warnings) != 1 || !strings.Contains(warnings[0].Text(), "in quotes") {
			t.Errorf("%s: got %q, want %q and one warning: %v", expression, got[0], want, warnings)
		}
	}
	for _, expression := range []string{`"${1e3 + 1}"`, `"${length([for x in [1e3] : x if x > 1e2])}"`, `jsonencode([1e3])`} {
		if _, warnings := evalArgs(t, "", "["+expression+"]", Options{}); len(warnings) > 0 {
			t.Errorf("%s: %v", expression, warnings)
		}
	}
	const secret = "variable \"key\" {\n  type      = string\n  sensitive = true\n}"
	if got, warnings := evalArgs(t, secret, "[var.key]",
		Options{VarFiles: []Source{{Name: "vars.hcl", Data: []byte("key = 12e5")}}}); len(warnings) > 0 || got[0] != "1200000" {
		t.Errorf("sensitive value: got %v and %v, want 1200000 and no warning", got, warnings)
	}
}

// TestNumbersOutsideArgs covers text besides args: env, meta, names and constraints, and numbers of drivers that
// accept any argument.
func TestNumbersOutsideArgs(t *testing.T) {
	const text = `job "j" {
  meta = { version = 1.10, 007 = "bond" }
  input "in" {
    source = 2024.10
    mount  = "/in"
  }
  constraint {
    attribute = "${node.attr.kernel.version}"
    operator  = ">="
    value     = 5.10
  }
  task "t" {
    driver = "open"
    config {
      size = 1.10
      big  = %s
    }
    env = { PYTHON = 3.10, ID = 1234567890123456789, "${08}" = 1 }
  }
}
`
	open := map[string]sheaf.ConfigSchema{"open": {Driver: "open", Open: true}}
	job, _, err := Eval(source(fmt.Sprintf(text, "9007199254740992")), Options{Drivers: open})
	if err != nil {
		t.Fatal(err)
	}
	got, _ := json.Marshal([]any{job.Meta, job.Inputs[0].Source, job.Constraints[0].Value, job.Task.Config, job.Task.Env})
	const want = `[{"007":"bond","version":"1.10"},"file:///jobs/2024.10","5.10",{"big":9007199254740992,"size":1.1},{"08":"1",` +
		`"ID":"1234567890123456789","PYTHON":"3.10"}]`
	if string(got) != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	if _, _, err := Eval(source(fmt.Sprintf(text, "1234567890123456789")), Options{Drivers: open}); err == nil ||
		!strings.Contains(err.Error(), "in quotes") {
		t.Errorf("inexact number: got %v, want a hint to quote it", err)
	}
	asJSON, _ := json.Marshal(job)
	if _, err := ParseJSON([]byte(strings.Replace(string(asJSON), "9007199254740992", "1234567890123456789", 1)), open); err == nil ||
		!strings.Contains(err.Error(), "1234567890123456789") {
		t.Errorf("inexact number in JSON: got %v, want an error with the number", err)
	}
}

// TestNumbersArriveAsWritten tests random literals with different conversions to text.
func TestNumbersArriveAsWritten(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		number := rapid.StringMatching(`-?[0-9]{1,25}(\.[0-9]{1,25})?`).Draw(r, "number")
		form := rapid.SampledFrom([]string{"%s", `"${%s}"`, `"x${%s}"`, "local.a", `"${local.a}"`, `format("%%s", %s)`, `join("", [%s])`,
			"element([%s], 0)",
			`{ a = %s }.a`, `{ a = [%s] }["a"][0]`, "true ? %s : 0", `[for x in [%s] : x][0]`, `coalesce(null, %s)`}).Draw(r, "way")
		expression := strings.Replace(strings.ReplaceAll(form, "%%", "%"), "%s", number, 1)
		if strings.HasPrefix(form, `"x`) && shellArgument.MatchString(expression) {
			return // see TestExpansionsOfShell
		}
		if strings.HasPrefix(form, "format") {
			expression = fmt.Sprintf(`format("%%s", %s)`, number)
		}
		got, _ := evalArgs(r, "locals {\n  a = "+number+"\n}", "["+expression+"]", Options{})
		if text := strings.TrimPrefix(got[0].(string), "x"); text != number {
			r.Fatalf("%s: got %q, want %q", expression, text, number)
		}
	})
}

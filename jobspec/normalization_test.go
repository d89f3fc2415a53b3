package jobspec

import (
	"strings"
	"testing"

	"github.com/zclconf/go-cty/cty"
	"golang.org/x/text/unicode/norm"
	"pgregory.net/rapid"
)

// decomposed is a city's name in the encoding that Macs use for file names.
var decomposed = norm.NFD.String("Zürich")

// TestNamesAreNotNormalized: names must reach the node unchanged. HCL composes its strings, so a directory with a
// decomposed name would not be found, even if the name was copied from ls.
func TestNamesAreNotNormalized(t *testing.T) {
	const before = `
variable "dir" {
}
variable "dirs" {
  type = list(string)
}
locals {
  dir = "/data/CITY"
}
`
	opts := Options{Vars: map[string]string{"dir": "/data/" + decomposed, "dirs": `["` + decomposed + `"]`}}
	for expression, want := range map[string]string{
		`"CITY"`:                          "CITY",
		`"Zu\u0308rich"`:                  "CITY",
		`"\"CITY\" $${x} ${local.dir}"`:   `"CITY" $${x} /data/CITY`,
		`"${var.dir}/${partition.index}"`: "/data/CITY/${partition.index}",
		`var.dirs[0]`:                     "CITY",
		`format("%s/sub", var.dir)`:       "/data/CITY/sub",
		`split("/", var.dir)[2]`:          "CITY",
		`jsonencode({ "CITY" = "CITY" })`: `{"CITY":"CITY"}`,
		`jsondecode("\"CITY\"")`:          "CITY",
		`upper("CITY")`:                   "ZÜRICH", // changed text is composed
		`strlen("CITY")`:                  "6",
		`var.dirs[0] == "Zürich" ? 1 : 2`: "1",
		"<<-EOT\n        CITY\n          is ${local.dir}\n        EOT\n": "CITY\n  is /data/CITY\n",
		`"Zürich"`: "Zürich",
		`"\u212b"`: "\u212b", // ANGSTROM SIGN, which becomes Å when composed
	} {
		expression, want = strings.ReplaceAll(expression, "CITY", decomposed), strings.ReplaceAll(want, "CITY", decomposed)
		got, _ := evalArgs(t, strings.ReplaceAll(before, "CITY", decomposed), "["+expression+"]", opts)
		if got[0] != want {
			t.Errorf("%s: got %+q, want %+q", expression, got[0], want)
		}
	}
}

// TestPositionsAfterEncodedStrings: positions refer to the original file, also after text that has another form during
// evaluation.
func TestPositionsAfterEncodedStrings(t *testing.T) {
	_, _, err := Eval(source(`job "j" { meta = { a = "`+decomposed+`", b = nope } }`), Options{})
	if want := "job.hcl:1:39: unknown name \"nope\""; err == nil || !strings.Contains(err.Error(), want) ||
		!strings.Contains(err.Error(), decomposed) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// TestNonNFCRoundTrip passes arbitrary text through the library's strings.
func TestNonNFCRoundTrip(t *testing.T) {
	pieces := rapid.SampledFrom([]string{"a", "e", "\u0301", "\u0308", "\u0323", "é", "\u212b", "\ufa19", "가", "\u1100", "\u1161", "\u11a8",
		"❤\ufe0f",
		encodingMark, string(encodingDigit), "\n", `"`, "$", "{", "\u034f", strings.Repeat("\u0301", 40)})
	rapid.Check(t, func(r *rapid.T) {
		text := strings.Join(rapid.SliceOf(pieces).Draw(r, "text"), "") + rapid.String().Draw(r, "more")
		if got := decodeNonNFC(cty.StringVal(encodeNonNFC(text)).AsString()); got != text {
			r.Fatalf("%+q: got %+q, want it unchanged", text, got)
		}
	})
}

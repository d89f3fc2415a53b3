package cmdline

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/items"
)

func TestPlaceholdersInPrograms(t *testing.T) {
	inTree(t, "a")
	for command, want := range map[string]bool{
		"jq,-c,.a // {},{}": true, `python3,-c,"{}".format(1),{}`: true, "jq --arg a b '.a // {}' {}": true,
		"cat {} | perl -ne '$h = {}'": true, "awk -F : -v n=1 'NR {}' {}": true,
		"jq,.a // {{}},{}": false, "jq,--arg,f,{},.,{}": false, "awk -f p.awk {} {}": false, "python3,m.py,-c,{},{}": false,
		`python3 -c 'open("{}")'`: false, `awk '{print "{/.}"}' {}`: false,
	} {
		c, err := parse(t, items.Options{Args: []string{"*"}}, strings.Split(command, ",")...)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Warnings(), ""); strings.Contains(got, "write {{}}") != want {
			t.Errorf("%q: got the warnings %q, want one: %t", command, got, want)
		}
	}
}

func TestUnsetVariables(t *testing.T) {
	inTree(t, "a")
	t.Setenv("EXPORTED", "")
	for script, want := range map[string]string{
		`echo "x=$X1" ${X2%.a} $X1`: "X1 X2", "echo $EXPORTED $RANDOM $1 $? $SHEAF_X ${PIPESTATUS[0]}": "", "awk '{print $NF}'": "",
		"X1=1; for X2 in a; do read X3; done; echo $X1 $X2 $X3": "", "echo ${X1:-1} ${X2:=1} $X2": "", ". ./env; echo $X1": "",
	} {
		c, err := parse(t, items.Options{Args: []string{"*"}}, script+" {}")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.UnsetVariables(), " "); got != want {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}

package signin

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestIdentify(t *testing.T) {
	p := New(Config{Name: "p", Rules: []Rule{
		{map[string]string{"email": "*@example.com"}, []string{"staff"}},
		{map[string]string{"groups": "lab", "realm.roles": "admin"}, []string{"lab", "staff"}},
		{map[string]string{"repository_id": "12345678901234567890", "ref": "refs/*"}, []string{"ci"}},
	}})
	for input, want := range map[string]string{
		`{"sub":"1","email":"a@example.com"}`:                                                "{p:a@example.com [staff]}",
		`{"sub":"1","email":"a@example.com","email_verified":false}`:                         "{p:1 []}",
		`{"sub":"1","email":"a@example.com","email_verified":"false"}`:                       "{p:1 []}",
		`{"sub":"1","email":"a@example.com.org"}`:                                            "{p:a@example.com.org []}",
		`{"sub":"1","email":"a@exampleXcom"}`:                                                "{p:a@exampleXcom []}",
		`{"sub":"1","groups":["lab"]}`:                                                       "{p:1 []}",
		`{"sub":"1","groups":["a lab"],"realm":{"roles":["admin"]}}`:                         "{p:1 []}",
		`{"email":"a@example.com","groups":["x","lab"],"realm":{"roles":["admin"]}}`:         "{p:a@example.com [lab staff]}",
		`{"sub":"1","repository_id":12345678901234567890,"ref":"refs/heads/a","email":null}`: "{p:1 [ci]}",
		`{"groups":["lab"],"realm":{"roles":["admin"]}}`:                                     "{ []}",
	} {
		c := claims{}
		if err := json.Unmarshal([]byte(input), &c); err != nil {
			t.Fatal(err)
		}
		if got, err := p.identify(c); fmt.Sprintf("{%s %v}", got.Name, got.Policies) != want || (err == nil) != (len(got.Policies) > 0) {
			t.Errorf("%s: got %v and error %v, want %s, and an error without policies", input, got, err, want)
		}
	}
}

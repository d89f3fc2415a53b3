package ignore

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/userfiles/treetest"
)

func TestKind(t *testing.T) {
	const key = "-----BEGIN " + "PRIVATE KEY-----\n"
	files := map[string]string{".gitignore": "build/\n", "key.pem": key, "listed.pem": key, "v/pyvenv.cfg": "",
		"to-key": "-> key.pem", "to-aws": "-> .aws/config", "linked.env": "-> plain", "dir": "-> sub",
		".sheafignore": "scratch/\n!.env\r\n!listed.pem\n!.aws/region\n!*.p12\n!linked.env\n!dir/token.json\n!late.env\nlate.*\n"}
	want := map[string]Kind{
		"plain": Plain, "build/a": Private, ".npmrc": Private, "v/lib/a": Tool, "scratch/a": Forbidden, "scratch/.env": Forbidden,
		"example.env": Plain, "samples.env": Secret, ".env.example": Private, ".env.templates": Secret,
		"key.pem": Secret, "to-key": Secret, ".aws/config": Secret, "to-aws": Secret,
		".env": Plain, "listed.pem": Plain, ".aws/region": Private, "late.env": Forbidden,
		"sub/.env": Secret, "a.p12": Secret, "linked.env": Secret, "sub/token.json": Secret,
	}
	for name := range want {
		files[name] += ""
	}
	dir := treetest.Write(t, files)
	want["dir/token.json"] = Secret
	rules, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	for name, kind := range want {
		if got := rules.Kind(filepath.Join(dir, name)); got != kind {
			t.Errorf("%s: got the kind %d, want %d", name, got, kind)
		}
	}
	if rules.ForgetListed(); rules.Kind(filepath.Join(dir, ".env")) != Secret {
		t.Error("got .env as no secret of a stored job, want it to be one")
	}
}

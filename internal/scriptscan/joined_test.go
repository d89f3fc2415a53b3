package scriptscan

import "testing"

func TestJoinPaths(t *testing.T) {
	for line, want := range map[string]string{
		`open(pathlib.Path(__file__).parent/"conf"/'d.json')`:           `open("src/conf/d.json")`,
		`Path(__file__).resolve().parents[2] / "conf" / "c.json"`:       `"../conf/c.json"`,
		`os.path.join(os.path.dirname(os.path.abspath(__file__)), "a")`: `os.path.join("src/a")`,
		`f(os.path.dirname(os.path.dirname(__file__)))`:                 `f(".")`,
		`os.path.join("a", "b", "c", name)`:                             `os.path.join("a/b/c", name)`,
		`os.path.join(base, "a", "b")`:                                  `os.path.join(base, "a/b")`,
		`Path.home() / "res"`:                                           `"~/res"`,
		`process.env.HOME + "/res"`:                                     `"~/res"`,
		`join(os.environ["HOME"], "res")`:                               `join("~/res")`,
		`Path("..").joinpath("lib")`:                                    `"../lib"`,
		`Path("a", "b") / "c"`:                                          `"a/b/c"`,
		`Path().rglob("*.csv")`:                                         `".".rglob("*.csv")`,
		`open("a", "r"), ",".join(["a", "b"]), "x//y"`:                  `open("a", "r"), ",".join(["a", "b"]), "x//y"`,
	} {
		if got := JoinPaths(line, "src"); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

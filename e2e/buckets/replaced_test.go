package buckets

import "testing"

// An upload replaces what its item has written, also without state. Anything else is copied aside first.
func TestReplacedObjects(t *testing.T) {
	u := newUser(t)
	u.Put(t, "lake/out/a", "mine")
	u.Put(t, "lake/out/b", "b\n")
	u.run(0, `echo a > a; echo b > b; agent run a b -o s3://lake/out -- cp {} {out}`, `nowhere else: "a"`)
	p := u.run(0, `for n in 1 2; do XDG_STATE_HOME=~/state$n agent run a b -o s3://lake/out -- "echo $n {} > {out}"; done`)
	if p.stderr.Len() > 0 {
		t.Errorf("got %s, want no copy of an item's own outputs", &p.stderr)
	}
	u.run(0, `for day in 1 2; do echo $day > scan; XDG_STATE_HOME=~/day$day agent run scan -o s3://lake/out -- mv {} {out}; done`,
		`nowhere else: "scan"`)
	u.wantObjects("lake/out/scan", map[string]string{"": "2\n"})
}

func TestResultBesideObject(t *testing.T) {
	u := newUser(t)
	u.Put(t, "lake/in/a_R1", "1")
	u.run(3, `agent run 's3://lake/in/*' -resume -- gzip -k {}`, "its only result is beside its input")
	u.run(0, `agent run 's3://lake/in/*' -resume -- 'gzip -k {}; wc -c < {}.gz'`)
}

func TestIncompleteGroup(t *testing.T) {
	u := newUser(t)
	for _, name := range []string{"a_R1", "a_R2", "b_R1", "c_R1", "c_R2"} {
		u.Put(t, "lake/in/"+name, name)
	}
	u.run(2, `agent run 's3://lake/in/*' -group-by '([^/]*)_R' -- cat`, "-uneven")
	u.run(0, `agent run 's3://lake/in/*' -group-by '([^/]*)_R' -uneven -- cat`)
}

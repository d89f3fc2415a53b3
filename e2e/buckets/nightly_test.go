package buckets

import "testing"

// TestNightlyInFreshHomes has neither a state nor a directory from one night to the next.
func TestNightlyInFreshHomes(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const nightly = `export HOME=$(mktemp -d); cd; agent run -resume -portable -prune 's3://lake/in/*' -o s3://lake/out -- ` +
		`'echo ran {/} >&2; [ {/} = pwd ] && pwd > {out} || cp {} {out}'`
	for _, name := range []string{"kept", "changed", "withdrawn", "pwd"} {
		u.Put(t, "lake/in/"+name, name)
	}
	u.wantRan(u.run(0, nightly), "changed", "kept", "pwd", "withdrawn")
	u.Delete(t, "lake/in/withdrawn")
	u.Put(t, "lake/in/changed", "again")
	u.Put(t, "lake/in/new", "new")
	u.wantRan(u.run(0, nightly, "-prune removed 1 file"), "changed", "new", "pwd")
	u.Delete(t, "lake/in/pwd")
	u.wantRan(u.run(0, nightly))
	u.wantRan(u.run(0, "agent run s3://lake/out/ -- 'echo ran {/} >&2'"), "changed", "kept", "new")

	for name := range u.Objects(t, "lake/out/.sheaf-state/") {
		u.Put(t, "lake/out/.sheaf-state/"+name, "sheaf record 2\n")
	}
	u.wantRan(u.run(2, nightly, "use that release"))
}

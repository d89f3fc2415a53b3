package remote

import "testing"

// testTraces: -resume repeats exactly the items whose tasks have read or looked for a file that has changed. No command or script names
// these files.
func (s *site) testTraces(t *testing.T) {
	const script = `mkdir in conf; echo x | tee in/a > in/c; echo y > in/b; echo z > in/d; echo 1 | tee conf/{x,y,unused}.ini > /dev/null
		echo 'echo ${1#in/} >> $SIGNALS/ran; f=conf/$(cat $1).ini; if [ -e $f ]; then cat $f; else echo 0; fi' > s.sh
		r() { : > $SIGNALS/ran; remote $flag 'in/*' -resume -env SIGNALS -o o -- 'sh s.sh {} > {out}' 2> ../err
			echo ran $(sort $SIGNALS/ran), results $(cat o/?), $(grep -o '"conf.*' ../err; tail -n +2 ../err); }
		r; r; echo 2 > conf/x.ini; r; echo 3 > conf/unused.ini; touch conf/y.ini plot.py; r; echo 4 > conf/z.ini; r; rm conf/y.ini; r; r`
	const want = `ran a b c d, results 1 1 1 0,
ran , results 1 1 1 0,
ran a c, results 2 1 2 0, "conf/x.ini" changed
ran , results 2 1 2 0,
ran d, results 2 1 2 4, "conf/z.ini" is new
ran b, results 2 0 2 4, "conf/y.ini" is gone
ran , results 2 0 2 4,
`
	for _, c := range []struct{ name, flag, parent string }{{"copies", "", s.home}, {"shared", "-shared-fs", s.Shared}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got, stderr := s.shell(t, s.newDir(t, c.parent), "flag="+c.flag+"; "+script); got != want {
				t.Errorf("got\n%s\nwant\n%s\nstderr:\n%s", got, want, stderr)
			}
		})
	}
}

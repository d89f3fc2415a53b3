package progress

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestScreenErasesEachFrame: frames of any height replace each other, and no text above them is lost or erased.
func TestScreenErasesEachFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var terminal strings.Builder
		frames := [][]string{{"bar", "rate", "slow"}, {"", "rate"}}
		s := newScreen(&terminal, func() []string {
			frame := frames[0]
			frames = frames[1:]
			return frame
		})
		for _, text := range []string{"one\n", "two\n"} {
			s.writeAbove(&terminal, text)
			time.Sleep(redrawInterval)
			synctest.Wait()
		}
		s.writeAbove(&terminal, "three\n")
		s.close()
		s.writeAbove(&terminal, "four\n")
		want := "one\nbar\nrate\nslow\n" + "\r\x1b[3A\x1b[Jtwo\n\nrate\n" + "\r\x1b[2A\x1b[Jthree\n" + "four\n"
		if got := terminal.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

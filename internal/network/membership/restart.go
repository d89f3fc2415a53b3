package membership

import (
	"bytes"
	"crypto/rand"
)

// requestRestart makes a change that the agent reads only at its start. The marker comes before the change, in case this process is
// killed, and again after it, for an agent that has started meanwhile.
func (d Dir) requestRestart(change func() error) error {
	mark := func() error { return d.Write(RestartFile, []byte(rand.Text())) }
	if err := mark(); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	return mark()
}

// BeginStart must precede the reading of the member's files. Once the agent runs, end removes the request for a restart that it fulfills.
func (d Dir) BeginStart() (end func() error) {
	fulfilled, _ := d.Read(RestartFile) // there may be none
	return func() error {
		if now, _ := d.Read(RestartFile); !bytes.Equal(now, fulfilled) {
			return nil
		}
		return d.Remove(RestartFile)
	}
}

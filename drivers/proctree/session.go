package proctree

import "golang.org/x/sys/unix"

// FindInSession returns a listed process that runs in a session, or 0 if there is none. A process may fork after it was listed, and then
// exit or start a session of its own, so each new zombie or session leader has the list read again. A process that is gone is returned
// like a member: the caller's next search finds its children.
func FindInSession(session int, list func() []int) int {
	seen := map[int]bool{}
	for isStale := true; isStale; {
		isStale = false
		for _, pid := range list() {
			switch id, err := unix.Getsid(pid); {
			case err != nil, id == session && !HasExited(pid):
				return pid
			case (id == session || id == pid) && !seen[pid]:
				seen[pid], isStale = true, true
			}
		}
	}
	return 0
}

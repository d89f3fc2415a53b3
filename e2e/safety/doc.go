// Package safety tests that `agent run` destroys no only copy, with seeded histories and the real binary. It needs root.
//
// The oracle reads neither Sheaf's state nor its messages. It follows unique tokens through the files, and tasks log their own starts.
// A failure prints the steps of its history. To repeat one:
//
//	go test ./e2e/safety -long -run 'TestLocal/seed=17$'
package safety

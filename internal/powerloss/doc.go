// Package powerloss finds the files that a power failure may have damaged without changing their size or their times. That happens if a
// program sets the size first, as downloaders and array libraries do: the size reaches the disk before the content.
package powerloss

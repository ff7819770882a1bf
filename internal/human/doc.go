// Package human handles the text that people read and write. It formats sizes, times, advice and errors,
// and has the errors that select an exit status. It also decodes every text file that people write
// for tierfs, so that a file works in the same way whichever editor or shell has saved it.
package human

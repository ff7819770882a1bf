// Package human formats sizes, counts, times and errors for the messages that people read.
package human

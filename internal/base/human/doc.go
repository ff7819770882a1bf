// Package human formats sizes, counts and errors for the messages that people read.
package human

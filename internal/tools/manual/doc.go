// Package manual has no code. Its tests check the index of the manual, and all links to it.
package manual

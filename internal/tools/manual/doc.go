// Package manual has no code. Its tests check the size of the manual, and all links to it.
package manual

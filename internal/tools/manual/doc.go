// Package manual has no code. Its tests check the project's Markdown pages.
package manual

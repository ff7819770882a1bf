// Package testrules checks that tests use the shared helpers for polling and for machine-wide
// operations. It has only a test.
package testrules

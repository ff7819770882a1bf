// Package testall tests scripts/test-all.sh with made-up jobs. It contains only tests.
package testall

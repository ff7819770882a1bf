// Package testall tests scripts/test-all.sh in a tiny repository. It contains only tests.
package testall

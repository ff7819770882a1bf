// Package encoded runs volumes and `check --deep` on objects that are compressed or encrypted.
// It contains only tests.
package encoded

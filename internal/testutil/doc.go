// Package testutil has the fakes and helpers that the tests of several packages share, and the
// tests that span several packages, such as the disaster model. The program links none of them.
package testutil

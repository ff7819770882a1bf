// Package sharekey builds and parses the keys of the objects that several volumes share. Package
// share has the protocol that uses them.
package bucket

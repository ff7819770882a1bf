// Package doctor diagnoses the host, a directory and a store for `tierfs doctor`. It writes nothing
// to the directory, and deletes the test object that it puts into the store. It also writes
// the support bundle.
package doctor

// Package readbucket tests the commands that read a bucket without a broker: cat, topics, serve, and
// the read-only mount. The tests fail if one of these commands writes to the store.
package readbucket

// Package encodedtest runs volumes and `check --deep` on objects in the encoding of package
// remotetest. It contains only tests. The model tests of fs and disastertest use that encoding too.
package encodedtest

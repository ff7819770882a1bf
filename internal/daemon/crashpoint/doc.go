// Package crashpoint lets a test crash or block the daemon at a named step. The code exists only in
// a build with the tag crashpoints.
package crashpoint

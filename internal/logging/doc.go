// Package logging creates the log of the processes that serve a mount. The log removes credentials
// from URLs, and drops lines rather than wait for a slow reader.
package logging

// Package mount assembles and runs one mount. Package daemon is its entry point: it checks the
// directory (preflight), opens the store (storeconn), starts the other layers with their settings,
// and reports their state (health).
package mount

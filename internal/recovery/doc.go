// Package recovery has backup, restore and repair. backup and clusterwatch run in a mount. restore,
// attach with attachdir, check, loggap and gc each implement one command. A new recovery command
// gets a package here, and reads the bucket through internal/archive/catalog.
package recovery

// Package recovery has backup, restore and repair. backup, clusterwatch, attachdir and loggap run
// in a mount. restore, attach, check, drill, gc and realign each implement one command. A new one
// gets a package here, and reads the bucket through internal/catalog.
package recovery

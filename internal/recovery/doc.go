// Package recovery has a package for each command that rebuilds or removes data with the help of the
// store: attach, restore, check, gc, realign and, as package replicaseed, seed. They read the store through
// package catalog. Package loggap repairs the gaps that lost writes leave in a log.
package recovery

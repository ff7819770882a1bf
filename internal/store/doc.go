// Package store has the operations on an object store: opening one (backend), listing its uploads
// (listing), reading and writing stored segments (remote), sharing them between replicas (share),
// and keeping encryption keys (keystore). A new kind of store is a package below objstore. Its
// settings are in objstore/location and config, and internal/store/backend opens it.
package store

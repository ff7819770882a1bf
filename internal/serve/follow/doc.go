// Package follow keeps the Kafka topics of a store up to date, for `tierfs serve`. It never writes to
// the store.
//
//	bucket.go     polls the store, and opens a new catalog after a change
//	changes.go    finds out from listings which volumes have changed
//	idle.go       suspends the polls while there is no client
//	topics.go     selects the cluster and the topics
//	partition.go  builds the log of a partition when a client asks for it
//
// The work follows the demand. A poll only lists the state of each volume. The catalog is opened again
// only if a volume has changed and a client is active. A log is built again only if more than its
// tail has changed, and its previous version serves fetches meanwhile.
package follow

// Package iggy tests Apache Iggy on tierfs: startup over evicted segments, store outages, killed
// processes, replicas and restores.
//
// The tests run the simulator of package iggyserver. With the build tag iggyserver, they run a real
// server instead; see `make test-iggy`. Only real servers form a cluster, and only the
// simulator has some further requests, so a few files need the tag or exclude it.
package iggy

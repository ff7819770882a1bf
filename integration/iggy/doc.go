// Package iggy tests Apache Iggy on tierfs: startup over evicted segments, store outages, killed
// processes, replicas and restores.
//
// The tests run the simulator of package iggyserver. With the build tag iggyserver, they run a real
// server instead; see `make test-iggy`. Tests that need the simulator's additional requests are in
// files that the tag excludes.
package iggy

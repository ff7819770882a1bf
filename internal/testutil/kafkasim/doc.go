// Package kafkasim simulates what a Kafka 4 broker does to one log directory. It starts in
// milliseconds and needs no JVM, so a test can run thousands of brokers.
//
// A [Broker] is a process of its own that makes system calls ([Start]), or a goroutine on any file
// system of package vfs, which can run in simulated time ([StartOn]). Like Kafka, it keeps one
// descriptor of each segment open, appends at the size that it remembers, writes its checkpoints
// periodically, renames what it deletes, and halts at the first I/O error. At startup it loads
// whatever it finds, runs log recovery after an unclean stop, and refuses what Kafka refuses.
//
// The broker has no network and no policy: the test is its controller, its leader and its clock for
// retention and the log cleaner. Unlike Kafka, it writes indexes instead of mapping them, knows no
// producer ids, and cleans whole batches. It shares no parser with tierfs.
//
// A [FetchServer] simulates only the threads that serve fetches, of Kafka 4.5 or of an earlier one.
//
// A package that starts processes calls [Main] at the beginning of its TestMain.
package kafkasim

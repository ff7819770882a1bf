package layout

import "strings"

// threadNameLen is the number of bytes of a thread's name that the kernel keeps.
const threadNameLen = 15

// kafkaGivesUp recognizes the Kafka threads that do not retry after an I/O error:
//
//   - kafka-log-cleaner-thread-N takes the log directory offline;
//   - ReplicaAlterLogDirsThread-N abandons the move of a partition to another log directory;
//   - ReplicaFetcherThread-N-BROKER reads only to truncate, and then stops following the
//     partition's leader;
//   - log-recovery-DIRECTORY-N, which runs at startup, truncates the log or takes the log directory
//     offline;
//   - kafka-N-metadata-loader-event-handler opens the log of a new replica, and marks the partition
//     as failed until the broker restarts.
//
// Kafka's other threads either read on behalf of clients, which retry, or retry on their own.
// docs/internals/kafka-assumptions.md has the class that names each thread.
func kafkaGivesUp(thread string) bool {
	return hasName(thread, "kafka-log-cleaner-thread") || hasName(thread, "ReplicaAlterLogDirsThread") ||
		hasName(thread, "ReplicaFetcherThread") || loadsLogs(thread) || appliesMetadata(thread)
}

// kafkaServesClients reports whether the thread is a request handler or a network thread. Their
// names begin with data-plane-kafka. Java 26 keeps a shorter prefix plus the end of the name, which
// for a network thread is part of its listener's protocol.
func kafkaServesClients(thread string) bool {
	const name = "data-plane-kafka"
	head, _, shortened := strings.Cut(thread, "..")
	matchesShortened := shortened && len(head) >= 6 && strings.HasPrefix(name, head)
	return strings.HasPrefix(thread, name[:threadNameLen]) || matchesShortened
}

// kafkaChecksSends recognizes the threads kafka-scheduler-N. From 4.5 on, one of them reads the bytes of a
// failed plaintext send again (LocalLog.onTransferFailure).
func kafkaChecksSends(thread string) bool { return hasName(thread, "kafka-scheduler") }

// appliesMetadata reports whether the thread is kafka-N-metadata-loader-event-handler. A long node
// id leaves little of the rest of the name, so other threads of that node may match too.
func appliesMetadata(thread string) bool {
	const rest = "-metadata-loader-event-handler"
	id, ok := strings.CutPrefix(thread, "kafka-")
	afterID := strings.TrimLeft(id, "0123456789")
	if !ok || afterID == id || len(thread) < threadNameLen {
		return false
	}
	head, tail, _ := strings.Cut(afterID, "..")
	return strings.HasPrefix(rest, head) && strings.HasSuffix(rest, tail)
}

// loadsLogs reports whether Kafka loads and recovers logs at startup on a thread of this name.
// Kafka before 3.1 does not name these threads.
func loadsLogs(thread string) bool {
	const name = "log-recovery-/" // followed by the directory's path
	matchesShortened := strings.HasPrefix(thread, name[:6]) && strings.Contains(thread, "..")
	return strings.HasPrefix(thread, name) || matchesShortened
}

// hasName reports whether thread is the shortened form of full followed by a number. The kernel
// keeps only the beginning of a name. Java 26 shortens the name itself, to the beginning, two dots
// and the end.
func hasName(thread, full string) bool {
	if strings.HasPrefix(thread, full[:threadNameLen]) {
		return true
	}
	head, tail, shortened := strings.Cut(thread, "..")
	return shortened && len(head) >= 6 && strings.HasPrefix(full, head) &&
		strings.HasSuffix(full, strings.TrimRight(tail, "-0123456789"))
}

package layout

// Program returns the name of the broker's process, or "" if the name is not distinctive.
func (b *Broker) Program() string { return b.program }

// WipedDir returns the name of the directory in the root that the broker removes and recreates at
// every startup, or "" if there is no such directory. The broker does not start if the removal
// fails.
func (b *Broker) WipedDir() string { return b.wipedDir }

// NeedsIndex reports whether the broker refuses to start when a segment has no index file. Such a
// broker rebuilds an empty index file.
func (b *Broker) NeedsIndex() bool { return b.needsIndex }

// EmptyAfterError reports whether the broker sends a consumer an empty response when a read fails.
func (b *Broker) EmptyAfterError() bool { return b.emptyAfterError }

// UsesRing reports whether the broker reads and writes its files through io_uring.
func (b *Broker) UsesRing() bool { return b.usesRing }

// TopicNumbers reports whether the broker names streams and topics by number on disk, as in "0/3",
// regardless of the names that clients use.
func (b *Broker) TopicNumbers() bool { return b.topicNumbers }

// ClosesFull reports whether the broker closes a full segment, and blocks writes to the partition
// until the close returns.
func (b *Broker) ClosesFull() bool { return b.closesFull }

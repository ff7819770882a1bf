package layout

// SegmentMetadata returns the broker-specific metadata that a segment's object carries in addition to
// the marker's fields. The keys are lowercase. start and end are the segment's first and last
// offsets, and read returns the content of a file in the partition directory. Values that cannot be
// read are omitted.
func (b *Broker) SegmentMetadata(read ReadFile, start, end uint64) map[string]string {
	if b.segmentMetadata == nil {
		return nil
	}
	return b.segmentMetadata(read, start, end)
}

// PartitionFiles returns the names of the small files that are needed to recreate a partition
// directory. next is the offset that follows the last preserved segment.
func (b *Broker) PartitionFiles(next uint64) []string {
	if b.partitionFiles == nil {
		return nil
	}
	return b.partitionFiles(next)
}

// RootFiles returns the paths of the small files that contain the broker's identity and the
// checkpoints of its partitions.
func (b *Broker) RootFiles() []string { return b.rootFiles }

// Cluster returns the id of the broker's cluster, or "" if the id is unknown or the broker has no
// such id. read returns the content of a file in the root of the data directory.
func (b *Broker) Cluster(read ReadFile) string {
	if b.cluster == nil {
		return ""
	}
	return b.cluster(read)
}

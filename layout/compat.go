package layout

// This file keeps released names working.

// About is a released name.
//
// Deprecated: Use [DescribeBroker].
func About(read ReadFile) string {
	return DescribeBroker(read)
}

// AboutSegment is a released name.
//
// Deprecated: Use [Broker.SegmentMetadata].
func (b *Broker) AboutSegment(read ReadFile, start, end uint64) map[string]string {
	return b.SegmentMetadata(read, start, end)
}

// FirstAnswer is a released name.
//
// Deprecated: Use [Broker.FirstResponse].
func (b *Broker) FirstAnswer() int64 {
	return b.FirstResponse()
}

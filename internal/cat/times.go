package cat

import "errors"

var errTimeFound = errors.New("the record was found")

// TimeFinder searches Kafka batches for a timestamp. It is safe for concurrent use.
type TimeFinder struct{ inflater *inflater }

// NewTimeFinder returns a finder for batches of up to [DefaultMaxBatchSize].
func NewTimeFinder() (TimeFinder, error) {
	f, err := newInflater(DefaultMaxBatchSize)
	return TimeFinder{f}, err
}

// Find returns the first record of a verified batch whose offset is at least from, and whose
// timestamp is at least since, in milliseconds. A control batch has no records.
func (f TimeFinder) Find(batch []byte, from uint64, since int64) (offset uint64, timestamp int64, ok bool, err error) {
	err = f.inflater.decodeKafka(batch, func(r *record) error {
		if r.offset < from || r.timestamp < since {
			return nil
		}
		offset, timestamp = r.offset, r.timestamp
		return errTimeFound
	})
	if errors.Is(err, errTimeFound) {
		return offset, timestamp, true, nil
	}
	return 0, 0, false, err
}

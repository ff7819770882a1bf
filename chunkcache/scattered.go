package chunkcache

// scatteredFetches is the number of separate ranges of a chunk that are fetched for scattered reads
// before the next miss fetches the rest of the chunk. By then, these fetches have taken about as
// long as the whole chunk would.
const scatteredFetches = 3

// isScattered reports whether a miss at pos should fetch no more than the requested range. That is
// the case if the reader uses random access, the read neither is at the start of the object nor
// continues an earlier read, and the chunk has had few such reads. The caller holds Cache.mu.
func isScattered(obj *object, o Object, t *table, pos int64) bool {
	if !o.RandomAccess || pos == 0 || obj.find(pos-1) != nil {
		return false
	}
	lo, hi := t.chunk(t.chunkAt(pos))
	return obj.at(hi)-obj.at(lo) < scatteredFetches
}

package chunkcache

// scatteredFetches is how many separate ranges of a chunk are fetched for scattered reads before the next one brings the rest of it. By then
// they have taken about as long as the whole chunk does.
const scatteredFetches = 3

// isScattered reports whether a read that lacks the byte at pos gives no reason to fetch more than it asks for: its reader may read anywhere, it
// does not begin the object or continue what was read before, and the chunk has had few such reads. Cache.mu is held.
func isScattered(obj *object, o Object, t *table, pos int64) bool {
	if !o.RandomAccess || pos == 0 || obj.find(pos-1) != nil {
		return false
	}
	lo, hi := t.chunk(t.chunkAt(pos))
	return obj.at(hi)-obj.at(lo) < scatteredFetches
}

package chunkcache

// This file keeps released names working.

// Proof is a released name.
//
// Deprecated: Use [BlockChecksums].
type Proof = BlockChecksums

// Place is a released name.
//
// Deprecated: Use [PrefetchTarget].
type Place = PrefetchTarget

// Foresee is a released name.
//
// Deprecated: Use [Cache.PrefetchHeaders].
func (c *Cache) Foresee(find func() []PrefetchTarget) {
	c.PrefetchHeaders(find)
}

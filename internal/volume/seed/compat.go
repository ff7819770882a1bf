package seed

// Named is the released name of Commit.
//
// Deprecated: Use [References.Commit].
func (r *References) Named() error { return r.Commit() }

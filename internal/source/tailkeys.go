package source

// The names of a volume's tail indexes and packs in its state directory in the store begin with
// these prefixes. Package tail defines the rest of the names, and the contents.
const (
	TailIndexPrefix = "tail-"
	PackPrefix      = "pack-"
)

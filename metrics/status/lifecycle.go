package status

// Lifecycle describes the store's lifecycle rules that delete or archive the volume's objects.
type Lifecycle struct {
	// Rules has one line for each known rule. [Status.Risks] says whether it endangers any topic.
	Rules []string `json:"rules,omitempty"`
	// NotChecked is why the bucket's rules could not be read. Rules then has only those that the
	// store's responses have shown.
	NotChecked string `json:"not_checked,omitempty"`
}

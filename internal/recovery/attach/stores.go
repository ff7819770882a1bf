package attach

import "slices"

// StoreOpener calls use with the store at a URL, and then closes that store.
type StoreOpener func(url string, use func(Store) error) error

// WithStores calls f with a copy of t that has the stores at urls, each once. They stay open until
// f returns. The source, which is already open, is not opened again.
func (t Target) WithStores(urls []string, source Store, open StoreOpener, f func(Target) error) error {
	var addFrom func(urls []string) error
	addFrom = func(urls []string) error {
		switch {
		case len(urls) == 0:
			return f(t)
		case urls[0] == source.URL:
			t.Stores = append(t.Stores, source)
			return addFrom(urls[1:])
		}
		return open(urls[0], func(s Store) error {
			if !slices.ContainsFunc(t.Stores, func(other Store) bool { return other.URL == s.URL }) {
				t.Stores = append(t.Stores, s)
			}
			return addFrom(urls[1:])
		})
	}
	return addFrom(slices.Compact(slices.Sorted(slices.Values(urls))))
}

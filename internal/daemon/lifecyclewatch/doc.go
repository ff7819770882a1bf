// Package lifecyclewatch monitors the lifecycle rules of a mount's bucket, and reports those that
// would delete or archive objects that are still needed.
//
// A [Tracker] collects the rules from the bucket's configuration and from the store's responses. A
// [Monitor] refreshes them, compares them with the topics' retention and the encryption keys, and
// reports a risk. It keeps a known loss in backing.LifecycleFile, so that a restart does not resume
// eviction.
package lifecyclewatch

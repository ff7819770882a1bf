package clusterwatch

import "testing"

// A follower learns of a deletion from the writer, also if its daemon was not running at the time.
func TestDeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("other", "1000")
		id := w.next().TopicNamed("orders").ID
		if deleted, known := w.Deleted()[id]; deleted || !known {
			w.t.Errorf("before the deletion: %v", w.Deleted())
		}

		_, err := w.admin.DeleteTopic(w.t.Context(), "orders")
		w.do(err)
		w.create("orders", "1000")
		successor := w.next().TopicNamed("orders").ID
		follower := w.mount("f")
		follower.round(w.t.Context())
		if follower.Status().Writer == "" {
			w.t.Fatal("the second mount does not follow")
		}
		for _, deleted := range []map[string]bool{w.Deleted(), follower.Deleted()} {
			if !deleted[id] || deleted[successor] {
				w.t.Errorf("got %v, want only %s", deleted, id)
			}
		}
	})
}

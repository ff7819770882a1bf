package metrics

import (
	"sync"
	"unicode/utf8"
)

const (
	// MaxTopics is the number of topics that get their own label value.
	MaxTopics = 200
	// OtherTopics stands for all further topics, and for names that are not UTF-8.
	OtherTopics = "(other)"
)

// TopicLabels has the topics with their own label value. The zero value is ready for use, and the methods may
// be called in parallel.
type TopicLabels struct {
	mu   sync.Mutex
	used map[string]bool // true if the topic was used since the last Expire
}

// Label returns the label value of a topic.
func (s *TopicLabels) Label(topic string) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	_, known := s.used[topic]
	noRoom := !known && len(s.used) >= MaxTopics
	if noRoom || !utf8.ValidString(topic) { // Prometheus panics on invalid UTF-8
		return OtherTopics
	}

	if s.used == nil {
		s.used = map[string]bool{}
	}
	s.used[topic] = true
	return topic
}

// Expire removes the topics that do not exist, and calls drop for each. It is meant for each scrape. A
// topic that was used since the previous call stays, so that its last value is scraped.
func (s *TopicLabels) Expire(existing []string, drop func(topic string)) {
	exists := make(map[string]bool, len(existing))
	for _, topic := range existing {
		exists[topic] = true
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for topic, used := range s.used {
		s.used[topic] = false
		if !used && !exists[topic] {
			delete(s.used, topic)
			drop(topic)
		}
	}
}

package upload

// noteWaiting updates WaitingSince for the i-th of a partition's segments, if that segment is
// sealed and must stay local. A segment is sealed when its successor is created. The log cleaner's
// output is newer than its successor.
func (s *survey) noteWaiting(all []Segment, i int) {
	why := string(all[i].Why)
	if why == "" || all[i].Active || i+1 == len(all) {
		return
	}
	sealed := all[i+1].Usage.Created
	if created := all[i].Usage.Created; created.After(sealed) {
		sealed = created
	}
	if since, ok := s.WaitingSince[why]; !ok || sealed.Before(since) {
		s.WaitingSince[why] = sealed
	}
}

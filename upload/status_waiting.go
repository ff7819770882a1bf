package upload

// noteWaiting updates WaitingSince for the i-th of a partition's segments, if that segment is
// sealed and must stay local. A segment is sealed when its successor is created.
func (s *survey) noteWaiting(all []Segment, i int) {
	why := all[i].Why
	if why == "" || all[i].Active || i+1 == len(all) {
		return
	}
	sealed := all[i+1].Usage.Created
	if since, ok := s.WaitingSince[why]; !ok || sealed.Before(since) {
		s.WaitingSince[why] = sealed
	}
}

package human

// IsDecimal reports whether s is a number as brokers write it: at most 20 digits, without a sign or a
// leading zero.
func IsDecimal(s string) bool {
	if s == "" || len(s) > 20 || (s[0] == '0' && len(s) > 1) {
		return false
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return true
}

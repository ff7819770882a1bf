package location

// This file keeps released names working.

// Wrong is a released name.
//
// Deprecated: Use [SettingError].
type Wrong = SettingError

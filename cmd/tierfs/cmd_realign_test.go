package main

import (
	"testing"
)

func TestRealignNeedsBrokers(t *testing.T) {
	if _, err := runHere(t, nil, "realign", "--from", "fs:"+t.TempDir(), "--yes"); exitStatus(err) != 2 {
		t.Error(err)
	}
}

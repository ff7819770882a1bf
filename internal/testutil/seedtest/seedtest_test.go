package seedtest

import "testing"

func TestSeed(t *testing.T) {
	t.Setenv(variable, "")
	fixed := Seed(t)
	if again := Seed(t); again != fixed {
		t.Errorf("the seed was %d, and is now %d", fixed, again)
	}
	t.Run("other test", func(t *testing.T) {
		if Seed(t) == fixed {
			t.Error("two tests have the same seed")
		}
	})
	t.Setenv(variable, "7")
	if Seed(t) == fixed {
		t.Errorf("%s does not change the seed", variable)
	}
}
